/** Escaped HTML. Only {@link html} creates it, so unescaped text cannot get into a page by mistake. */
export class Html {
  readonly text: string

  /** Use {@link html}. */
  constructor(text: string) {
    this.text = text
  }
}

export type HtmlValue = string | number | Html | readonly Html[]

/** A template tag that escapes all values except {@link Html}. Quote attribute values, or a space in a value ends it. */
export function html(parts: TemplateStringsArray, ...values: readonly HtmlValue[]): Html {
  return new Html(parts.reduce((text, part, index) => text + render(values[index - 1] ?? '') + part))
}

const ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;', "'": '&#39;' }

function render(value: HtmlValue): string {
  if (value instanceof Html) return value.text
  if (Array.isArray(value)) return value.map((each: Html) => each.text).join('')
  return String(value).replaceAll(/[&<>"']/g, char => ESCAPES[char]!)
}
