/** Like the objects of sql-template-strings and sql-template-tag, it has the text for each driver as a getter of its class. */
class Template {
  readonly #strings: readonly string[]
  readonly #values: unknown[]

  constructor(strings: readonly string[], values: unknown[]) {
    this.#strings = strings
    this.#values = values
  }

  get sql(): string {
    return this.#strings.join('?')
  }

  get text(): string {
    return this.#strings.reduce((text, next, index) => `${text}$${index}${next}`)
  }

  get values(): unknown[] {
    return this.#values
  }
}

export const sql = (strings: readonly string[], ...values: unknown[]): Template => new Template(strings, values)
