/** Checks and quotes the names of tables that an application configures. */
import type { Kind } from '../../../core/support/options.ts'

/**
 * The greatest length of a name. PostgreSQL shortens longer names, and the short name may belong to another table. It
 * counts bytes, and each character that we allow is one byte. MySQL allows 64.
 */
const MAX_LENGTH = 63
const NAME = /^[A-Za-z_][A-Za-z0-9_$]*$/

/**
 * Checks an option that names a table, `name` or `schema.name`. Leaves room for `suffix`: Tidemark adds it to make
 * the name of a second table.
 */
export function tableName(suffix = ''): Kind {
  const max = MAX_LENGTH - suffix.length
  return {
    expected: `the name of a table, "name" or "schema.name", each of up to ${max} letters, digits, _ and $, not beginning with a digit or $`,
    fits(value) {
      const parts = typeof value === 'string' ? value.split('.') : []
      return (parts.length === 1 || parts.length === 2) && parts.every(part => part.length <= max && NAME.test(part))
    },
  }
}

/** Quotes a checked name for SQL. */
export function quotedTable(table: string, quote: '"' | '`' = '"'): string {
  return table
    .split('.')
    .map(part => quote + part + quote)
    .join('.')
}
