/**
 * The statements that reset a connection for its next user: the parts of `DISCARD ALL`, in the order of PostgreSQL's
 * manual. `DISCARD ALL` itself would also drop the driver's prepared statements. To prepare them again costs more than the
 * whole reset. `DISCARD SEQUENCES` is left out too, because it uses up cached ids (`connections/application/lease.ts`).
 *
 * On direct connections, the reset's queries are prepared. If the application's code drops or replaces one, that connection falls
 * back to plain SQL. A transaction's reset does not travel with its COMMIT, because the client keeps its state until the release.
 */
import type { OwnSql } from './own-sql.ts'
import { BOOL } from './own-types.ts'

export const UNLOCK = 'SELECT pg_catalog.pg_advisory_unlock_all()'

/** What keeps the channels and locks of a connection's setup: see `connections/application/lasting-state.ts`. */
export interface LastingState {
  readonly listen: readonly string[]
  /** Releases all other advisory locks. */
  readonly unlock: readonly string[]
}

const NOTHING_LASTS: LastingState = { listen: [], unlock: [UNLOCK] }

/** They must share a transaction. */
export function resetStatements({ listen, unlock } = NOTHING_LASTS): readonly string[] {
  return [
    'CLOSE ALL',
    'SET SESSION AUTHORIZATION DEFAULT',
    'RESET ROLE',
    'RESET ALL',
    'UNLISTEN *',
    ...listen,
    ...unlock,
    'DISCARD TEMP',
  ]
}

export interface PreparedRow {
  readonly name: string
  /** Whether the application has made it by SQL's PREPARE. */
  readonly from_sql: boolean
}

export const LIST_PREPARED: OwnSql = {
  text: 'SELECT name, from_sql FROM pg_catalog.pg_prepared_statements',
  columns: [{ name: 'name' }, { name: 'from_sql', dataTypeID: BOOL }],
}

const UNLOCK_NAME = 'tidemark_unlock'

/**
 * The application shares the names of prepared statements with us. Its code can drop one, which makes our next use fail, or
 * prepare something else under that name, which does not. So both statements show in their answers that they are still ours.
 */
export const PREPARED_UNLOCK: OwnSql = {
  name: UNLOCK_NAME,
  text: `${UNLOCK}, '${UNLOCK_NAME}' AS name`,
  columns: [{ name: 'pg_advisory_unlock_all' }, { name: 'name' }],
}
export const PREPARED_LIST: OwnSql = { ...LIST_PREPARED, name: 'tidemark_list' }

/** Whether this row is the answer of {@link PREPARED_UNLOCK}. */
export function isUnlocked(row: unknown): boolean {
  return (row as { readonly name?: unknown } | undefined)?.name === UNLOCK_NAME
}

/** Whether the rows of {@link PREPARED_LIST} show both statements as the protocol has prepared them. */
export function isCleanUpIntact(rows: readonly unknown[]): boolean {
  const isListed = ({ name }: OwnSql) => (rows as readonly PreparedRow[]).some(row => row.name === name && row.from_sql === false)
  return isListed(PREPARED_UNLOCK) && isListed(PREPARED_LIST)
}
