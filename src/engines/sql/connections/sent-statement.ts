/** A statement as `pg` or `mysql2` got it, without its callback. */
export interface SentStatement {
  readonly method: string
  readonly text: unknown
  readonly values: unknown
}

/** Reads the arguments of a call of the driver's `method`. */
export function sentBy(method: string, [input, second]: readonly unknown[]): SentStatement {
  const options = Object(input) as { text?: unknown; sql?: unknown; values?: unknown }
  const values = (typeof second === 'function' ? undefined : second) ?? options.values
  const text = options.text ?? options.sql ?? input
  return { method, text, values: Array.isArray(values) ? [...values] : values }
}
