/** mysql2 escapes the values of `query`, but puts those of `raw()` into the text as they are. They may hold any SQL. */
import { withPlacedNames } from './placed-names.ts'

/** Shows that the text after it belongs elsewhere in the statement. A shape keeps this comment. */
export const RAW_VALUES = '/* tidemark: raw values */'

/** Returns the text by which a statement is classified: its own with its names, followed by its raw values. Never throws. */
export function withRawValues(sql: string, values: unknown): string {
  try {
    const raw = rawTextOf(values)
    return raw === '' ? withPlacedNames(sql, values) : `${sql}\n${RAW_VALUES}${raw}`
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
