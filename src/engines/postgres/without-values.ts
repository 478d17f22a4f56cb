/**
 * Takes the values out of an SQL text. Many drivers write values into the text, so nearly every text is new. Without
 * its values it is an old one, and need not be parsed.
 *
 * The result only decides where the text runs; the server gets the original. But a string that ends elsewhere for the
 * server would hide a statement from routing. So this follows PostgreSQL's lexer, with `standard_conforming_strings` on.
 */

const [QUOTE, DOUBLE_QUOTE, DOLLAR, MINUS, SLASH, STAR, DOT, BACKSLASH] = [...`'"$-/*.\\`].map(each => each.charCodeAt(0))

const isDigit = (code: number) => code >= 48 && code <= 57
const isLetter = (code: number) => ((code | 32) >= 97 && (code | 32) <= 122) || code === 95 || code >= 128
const isLetterE = (code: number) => (code | 32) === 101

const DOLLAR_TAG = /\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$/y
const LINE = /[^\n\r]*/y
/** Two strings with a line break between them are one. */
const CONTINUATION = /[ \t\f\v]*(?:--[^\n\r]*)?[\n\r](?:[ \t\f\v\n\r]|--[^\n\r]*[\n\r])*'/y
/** Behind these words, a string names a setting or a guarantee. Routing needs those. */
const BEFORE_NAME = /(?:(?:set_config|current_setting)"?\s*\(|(?:guarantee|commit_wait)"?\s*(?:=|to))\s*$/i
const NAME = /^'[\w.$-]{1,200}'$/
/** As a date, such a string means the start of the transaction. */
const TIME = /^\W*(?:now|today|tomorrow|yesterday)\b/i
/** The lookbehinds rule out functions such as `app.in(1, 1)`, whose number of arguments matters. */
const IN_LIST = /\b(in(?<!(?:[$\x80-\uffff]|\.[\s/*]*)in)\s*\(\s*(?:1|''))(?:\s*,\s*(?:1|''))+(?=\s*\))/gi
const EQUAL_ROWS = /\b(values(?<!(?:[$\x80-\uffff]|\.[\s/*]*)values)\s*(\([^()"]*\)))(?:\s*,\s*\2)+/gi

/**
 * Returns `text` with `1` for each number and `''` for each string. A list behind IN, and equal rows behind VALUES,
 * become one. Comments become empty, unless they may be hints. No string or comment of the result holds a quote or a
 * semicolon. `undefined`: a string, a name or a comment does not end.
 * `orParameters`: `$1` and the like count as numbers.
 *
 * The result stops at the first string whose end depends on `standard_conforming_strings`, because a value behind it could be
 * taken for SQL and be shown. So a text with a backslash before a quote must not be routed by this result.
 */
export function withoutValues(text: string, orParameters = false): string | undefined {
  return strip(text, orParameters, text.includes("\\'"))
}

/** The same for a connection that is known to have `standard_conforming_strings` on. The result has the whole text. */
export function withoutStandardValues(text: string, orParameters = false): string | undefined {
  return strip(text, orParameters, false)
}

function strip(text: string, orParameters: boolean, cutsAtDoubt: boolean): string | undefined {
  let result = ''
  let copied = 0
  let values = 0
  let wordStart = -1

  for (let at = 0; at < text.length;) {
    const start = at
    const code = text.charCodeAt(start)
    if (isLetter(code)) {
      wordStart = start
      at = endOfWord(text, start + 1)
      continue
    }

    at = endOfToken(text, start, code, wordStart)
    const isInDoubt = cutsAtDoubt && code === QUOTE && at !== endOfString(text, start + 1, true)
    if (isInDoubt) return `${withoutLists(result + text.slice(copied, start))}'' …`
    if (at === 0) return undefined

    const placeholder = placeholderFor(text, start, at, code, orParameters)
    if (placeholder === undefined) continue

    result += text.slice(copied, start) + placeholder
    copied = at
    values++
  }

  result += text.slice(copied)
  return values < 2 ? result : withoutLists(result)
}

/** The end of the token that begins with `code`, which is no letter. `wordStart`: where the last word began, for `E'…'`. */
function endOfToken(text: string, start: number, code: number, wordStart: number): number {
  const next = start + 1
  if (isDigit(code)) return endOfDigits(text, next, true)
  if (code === QUOTE) return endOfString(text, next, wordStart === start - 1 && isLetterE(text.charCodeAt(wordStart)))
  if (code === DOUBLE_QUOTE) return text.indexOf('"', next) + 1
  if (code === DOLLAR) return endOfDollarToken(text, start)
  if (code === MINUS && text.charCodeAt(next) === MINUS) return endOf(LINE, text, next)
  if (code === SLASH && text.charCodeAt(next) === STAR) return endOfComment(text, next + 1)
  return next
}

/** What replaces the token from `start` to `end`. `undefined`: it stays. */
function placeholderFor(text: string, start: number, end: number, code: number, orParameters: boolean): string | undefined {
  // `0x1F` and `1e5` stay as they are.
  if (isDigit(code)) return isLetter(text.charCodeAt(end)) ? undefined : '1'
  if (code === QUOTE) return stringFor(text, start, end)
  if (code === DOLLAR) {
    const { length } = dollarTagAt(text, start)
    if (length > 0) return ` ${stringFor(text, start + length - 1, end - length + 1)}`
    return orParameters ? '1' : undefined
  }

  const isComment = end > start + 1 && (code === MINUS || code === SLASH)
  return isComment ? commentFor(text.slice(start + 2, code === SLASH ? end - 2 : end)) : undefined
}

/** In a text without values, each double quote begins or ends a name. What looks like a list inside a name must stay. */
function withoutLists(bare: string): string {
  if (bare.search(IN_LIST) < 0 && bare.search(EQUAL_ROWS) < 0) return bare

  const shorten = (part: string) => part.replace(IN_LIST, '$1').replace(EQUAL_ROWS, '$1')
  const parts = bare.split('"').map((part, at) => (at % 2 === 0 && part.includes('(') ? shorten(part) : part))
  return parts.join('"')
}

/** Like all functions here, returns 0 for "nowhere". */
function endOf(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at
  return pattern.test(text) ? pattern.lastIndex : 0
}

function endOfWord(text: string, from: number): number {
  for (let at = from; ; at++) {
    const code = text.charCodeAt(at)
    if (!isLetter(code) && !isDigit(code) && code !== DOLLAR) return at
  }
}

function endOfDigits(text: string, from: number, orDots: boolean): number {
  let at = from
  while (isDigit(text.charCodeAt(at)) || (orDots && text.charCodeAt(at) === DOT)) at++
  return at
}

/** Empty if the dollar sign does not open a string. */
function dollarTagAt(text: string, start: number): string {
  return text.slice(start, endOf(DOLLAR_TAG, text, start) || start)
}

/** The end of a parameter, or of a dollar-quoted string. */
function endOfDollarToken(text: string, start: number): number {
  const tag = dollarTagAt(text, start)
  if (tag === '') return endOfDigits(text, start + 1, false)

  const closing = text.indexOf(tag, start + tag.length)
  return closing < 0 ? 0 : closing + tag.length
}

function endOfString(text: string, from: number, hasEscapes: boolean): number {
  for (let at = from; at < text.length;) {
    const code = text.charCodeAt(at++)
    if (code === BACKSLASH && hasEscapes) at++
    if (code !== QUOTE) continue
    const next = text.charCodeAt(at) === QUOTE ? at + 1 : endOf(CONTINUATION, text, at)
    if (next === 0) return at
    at = next
  }
  return 0
}

function endOfComment(text: string, from: number): number {
  for (let at = from, depth = 1; at < text.length; at++) {
    const change = text.startsWith('/*', at) ? 1 : text.startsWith('*/', at) ? -1 : 0
    if (change === 0) continue
    depth += change
    if (depth === 0) return at + 2
    at++
  }
  return 0
}

function stringFor(text: string, start: number, end: number): string {
  const string = text.slice(start, end)
  if (NAME.test(string) && BEFORE_NAME.test(text.slice(Math.max(0, start - 40), start))) return string
  return TIME.test(string) ? "'now'" : "''"
}

function commentFor(content: string): string {
  const words = content.trim().replace(/\s+/g, ' ')
  return /^tidemark ?:/i.test(words) ? `/* ${words.slice(0, 30).replace(/[^\w :]/g, '?')} */` : '/**/'
}
