/** mysql2 escapes the values of `query`, but puts those of `raw()` into the text as they are. They may hold any SQL. */

/** Returns the text by which a statement is classified: its own, followed by that of its raw values. Never throws. */
export function withRawValues(sql: string, values: unknown): string {
  try {
    return sql + rawTextOf(values)
  } catch {
    // A circle, or a `toSqlString` that throws. An empty text goes to the primary, and the driver reports the error.
    return ''
  }
}

function rawTextOf(value: unknown): string {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return ''
  if ('toSqlString' in value && typeof value.toSqlString === 'function') return `\n${value.toSqlString()}\n`
  let text = ''
  const parts = Array.isArray(value)
    ? value
    : value instanceof Map || value instanceof Set
      ? value.values()
      : Object.values(value)
  for (const part of parts) text += rawTextOf(part)
  return text
}
