/**
 * Resets a connection for its next user, except for prepared statements.
 *
 * `DISCARD ALL` would reset it in one step, but it also drops the prepared statements. The driver remembers which
 * statements it has prepared, so their next use would fail. And preparing them again costs more than the whole reset.
 * So Tidemark sends the other parts of `DISCARD ALL`.
 */
import type pg from 'pg'
import { type Connection, destroy, forgetPrepared, OWN_TYPES, send, sendAndWait } from '../driver/driver.js'

/**
 * The statements that reset a connection, in the order of the manual's page on DISCARD. The last statement lists the
 * prepared statements, and says which of them were made by SQL.
 */
const RESET = [
  'CLOSE ALL',
  'SET SESSION AUTHORIZATION DEFAULT',
  'RESET ROLE',
  'RESET ALL',
  'UNLISTEN *',
  'SELECT pg_catalog.pg_advisory_unlock_all()',
  'DISCARD TEMP',
  'DISCARD SEQUENCES',
  'SELECT name, from_sql FROM pg_catalog.pg_prepared_statements',
].join('; ')

/** Clears the values that `lastval()` and `currval()` would show from earlier users. If that fails, closes the connection. */
export function forgetSequences(connection: Connection): void {
  // A failed transaction takes no statement. Its caller is about to give the connection back.
  if (connection.getTransactionStatus?.() === 'E') return
  send(connection, 'DISCARD SEQUENCES', undefined, error => error && destroy(connection, error))
}

/** Resets the connection. If it rejects, the connection must be closed. */
export async function resetConnection(connection: Connection): Promise<void> {
  if (connection.getTransactionStatus?.() !== 'I') await sendAndWait(connection, 'ROLLBACK')
  const results = (await sendAndWait(connection, { text: RESET, types: OWN_TYPES })) as unknown as readonly pg.QueryResult[]
  await keepPrepared(connection, results.at(-1)!.rows as PreparedStatement[])
}

interface PreparedStatement {
  readonly name: string
  readonly from_sql: boolean
}

/**
 * Drops the prepared statements that the application made by SQL (`PREPARE`), and keeps those of the driver. If the
 * application has dropped one of the driver's (`DEALLOCATE`, `DISCARD ALL`), makes the driver prepare it again.
 */
async function keepPrepared(connection: Connection, prepared: readonly PreparedStatement[]): Promise<void> {
  forgetPrepared(connection, new Set(prepared.filter(each => !each.from_sql).map(each => each.name)))
  for (const { name, from_sql } of prepared)
    if (from_sql) await sendAndWait(connection, `DEALLOCATE "${name.replaceAll('"', '""')}"`)
}
