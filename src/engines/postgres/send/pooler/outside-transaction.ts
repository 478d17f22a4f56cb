/**
 * Behind a pooler, a reader's settings last for one transaction (`application/transaction-settings.ts`). But the server refuses
 * VACUUM, CREATE INDEX CONCURRENTLY and the like in a transaction, before it has done anything. Such a statement runs again
 * without the settings, unless they decide which object it finds, or as whom it acts. A procedure that commits does not run again,
 * because any setting, such as a tenant, may decide what it writes.
 *
 * Lasting settings around it are no alternative: after its error, the server would skip their reset, and the writer would get them.
 */
import type pg from 'pg'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { settingsOf } from '../../connections/application/transaction-settings.ts'
import { type Connection, OWN_TYPES, sendAndWait } from '../../driver/driver.ts'
import type { Statement } from '../../statement/index.ts'

const CHOOSE_TABLE: readonly string[] = ['search_path']
/** VACUUM changes neither rows nor definitions, so it needs none of the others. */
const CHOOSE_DEFINITION: readonly string[] = [...CHOOSE_TABLE, 'role', 'session_authorization', 'transaction_read_only']

const INVALID_TERMINATION = '2D000'

/** The routine's name shows the cause in every language. With `where`, the error comes from inside a function. */
export function needsOwnTransaction({ kind, isMulti }: Statement, error: unknown): boolean {
  if (error === undefined || (kind !== 'write' && kind !== 'session') || isMulti) return false

  const { code, routine, where } = error as pg.DatabaseError
  return code === INVALID_TERMINATION || (routine === 'PreventInTransactionBlock' && where === undefined)
}

/** Resolves to `undefined` if the statement may run without the settings, or else to the caller's error. Never rejects. */
export async function refusalWithoutSettings(
  connection: Connection,
  { kind, changesCatalog }: Statement,
  cause: unknown,
): Promise<unknown> {
  if ((cause as pg.DatabaseError).code === INVALID_TERMINATION) return refusalFor('settings')
  // DISCARD ALL names no object, and needs no privilege.
  if (kind === 'session') return undefined

  const needed = changesCatalog ? CHOOSE_DEFINITION : CHOOSE_TABLE
  try {
    for (const { name, setting } of settingsOf(connection).filter(({ name }) => needed.includes(name))) {
      // If the writer has the same hook, the shared sessions have the setting already.
      const query = { text: 'SELECT pg_catalog.current_setting($1) AS setting', values: [name], types: OWN_TYPES }
      const { rows } = await sendAndWait(connection, query)
      if (rows[0].setting !== setting) return refusalFor(name)
    }
  } catch (error) {
    return error
  }
  return undefined
}

function refusalFor(name: string): ConfigurationError {
  return new ConfigurationError(
    `this statement cannot run in a transaction, so behind a pooler it would run without the reader's ${name}. Send it through the writer, or give the reader a database user of its own`,
  )
}
