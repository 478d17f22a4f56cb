/**
 * The statements that reset a connection for its next user: the parts of `DISCARD ALL`, in the order of PostgreSQL's
 * manual. `DISCARD ALL` itself would also drop the driver's prepared statements. To prepare them again costs more than the
 * whole reset.
 */
import type { OwnSql } from './own-sql.js'
import { BOOL } from './own-types.js'

export const UNLOCK = 'SELECT pg_catalog.pg_advisory_unlock_all()'

export const RESETS = [
  'CLOSE ALL',
  'SET SESSION AUTHORIZATION DEFAULT',
  'RESET ROLE',
  'RESET ALL',
  'UNLISTEN *',
  UNLOCK,
  'DISCARD TEMP',
  'DISCARD SEQUENCES',
]

export interface PreparedRow {
  readonly name: string
  /** Whether the application has made it by SQL's PREPARE. */
  readonly from_sql: boolean
}

export const LIST_PREPARED: OwnSql = {
  text: 'SELECT name, from_sql FROM pg_catalog.pg_prepared_statements',
  columns: [{ name: 'name' }, { name: 'from_sql', dataTypeID: BOOL }],
}
