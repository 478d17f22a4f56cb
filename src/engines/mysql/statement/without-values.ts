/** Takes the values out of a MySQL text, for the list of statements on the primary. It decides no routing. */

/** More than the list shows, even if most of it is values. */
const MAX_CHARACTERS = 8_000
const string = (quote: string) => String.raw`${quote}(?:[^${quote}\\]|\\[^]?|${quote}${quote})*(?:${quote}|$)`
/** A name comes first, so that its digits and quotes stay. A string or a comment that does not end takes the rest. */
const PARTS = new RegExp(
  [
    '(`[^`]*`|[a-z_$\\u0080-\\uffff][\\w$\\u0080-\\uffff]*)',
    String.raw`(/\*[^]*?(?:\*/|$)|(?:--\s|#).*)`,
    string("'"),
    string('"'),
    String.raw`\d[\w.]*`,
  ].join('|'),
  'gi',
)

/** Returns `text` with `?` for each string and number, with one `?` for a list of them, and without comments. */
export function withoutValues(text: string): string {
  const masked = text.slice(0, MAX_CHARACTERS).replace(PARTS, (_, name, comment) => name ?? (comment === undefined ? '?' : ' '))
  return masked.replace(/\(\s*\?(?:\s*,\s*\?)+/g, '(?')
}
