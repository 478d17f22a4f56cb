/**
 * Resets a session behind a pooler.
 *
 * A pooler prepares a session with SET, for example in PgBouncer's `connect_query`. `RESET ALL` would remove those settings,
 * and the pooler would not apply them again. So a reset restores the settings that the new connection had. It does that in
 * the same request, because the session may be a shared one after all (`pool-mode.ts`).
 */
import { type Connection, OWN_TYPES, preparedCount, sendAndWait } from '../../driver/driver.ts'
import { breaksConnection } from '../../driver/driver-errors.ts'
import { resetConnection } from './reset-connection.ts'

interface Setting {
  readonly name: string
  readonly setting: string
}

/** `pg_settings` lists neither the role nor custom settings, such as `app.tenant`. */
const SESSION_SETTINGS = `SELECT name, setting FROM pg_catalog.pg_settings
WHERE source OPERATOR(pg_catalog.=) 'session'
UNION ALL SELECT 'role', pg_catalog.current_setting('role')`

/** `RESET ALL` does not touch these. */
const NOT_RESET = new Set(['role', 'transaction_isolation', 'transaction_read_only', 'transaction_deferrable'])

/**
 * Returns the statements that restore the settings. Call it before the connection's first user. `undefined`: the connection must
 * be closed in place of a reset.
 */
export async function planPooledReset(connection: Connection): Promise<readonly string[] | undefined> {
  let settings: readonly Setting[]
  try {
    settings = (await sendAndWait(connection, { text: SESSION_SETTINGS, types: OWN_TYPES })).rows
  } catch (error) {
    if (breaksConnection(error)) throw error
    // The user may lack the privilege to read the view.
    return undefined
  }

  // The role may come from the pooler or from the application's setup, so it is not known which role must repeat the setup.
  if (settings.some(({ name, setting }) => name === 'role' && setting !== 'none')) return undefined

  return settings.filter(({ name }) => !NOT_RESET.has(name)).map(statementFor)
}

/** Resolves to whether the connection can be used again. */
export async function resetPooled(connection: Connection, plan: readonly string[] | undefined): Promise<boolean> {
  if (plan === undefined) return false

  const prepared = preparedCount(connection)
  await resetConnection(connection, plan)

  // A pooler may keep a statement under another name. It would end the connection if the driver prepared that one again.
  return preparedCount(connection) === prepared
}

/** The value is in hex, since the reset may just have changed how the server reads a literal (`client_encoding`). */
function statementFor({ name, setting }: Setting): string {
  const value = `pg_catalog.convert_from(pg_catalog.decode('${Buffer.from(setting).toString('hex')}', 'hex'), 'UTF8')`
  return `SELECT pg_catalog.set_config('${name}', ${value}, false)`
}
