/**
 * Sets up the read pool's connections to the primary, so that the server refuses their writes.
 *
 * A direct connection is made read-only after the application's hook. Behind a pooler such a SET would stay on a session that
 * other clients get next. So there each transaction is made read-only instead (`transaction-settings.ts`).
 *
 * A pooler gives the same sessions to all clients of one user. If that is the writer's user too, the reader's hooks could make
 * the writer read-only, or give it their role. So they run in a transaction that is rolled back, and the settings that the
 * server reports at its end are applied to each later transaction.
 */
import type pg from 'pg'
import { ConfigurationError } from '../../../../core/support/errors.js'
import { type Connection, OWN_TYPES, processIdOf, sendAndWait } from '../../driver/driver.js'
import { HookTrial } from '../../driver/hook-trial.js'
import { applyToEachTransaction, type Setting } from './transaction-settings.js'

type Hook = (client: pg.ClientBase) => unknown

const READ_ONLY: Setting = { name: 'transaction_read_only', setting: 'on' }

/** `pg_settings` lists neither custom settings nor the role. The role comes last, since it may not make the other settings. */
const CHANGED_SETTINGS = `SELECT name, pg_catalog.current_setting(name, true) AS setting FROM (
  SELECT name, 1 AS place FROM pg_catalog.pg_settings WHERE source OPERATOR(pg_catalog.=) 'session'
    AND name OPERATOR(pg_catalog.!~) '^(application_name|client_encoding|(default_)?transaction_(read_only|isolation|deferrable))$'
  UNION SELECT pg_catalog.unnest($1::pg_catalog.text[]), 1
  UNION SELECT 'role', 2 WHERE pg_catalog.current_setting('role') OPERATOR(pg_catalog.<>) 'none') AS names ORDER BY place`

const NOT_CONTAINED =
  "behind a pooler, the read pool's connection hooks would change the writer's sessions, and they cannot run in a transaction instead. Give the read pool a database user of its own, or let its hooks send only SET statements"

export class ReadOnlySetUp {
  /** Whether hooks must not run again after a reset, because their settings are applied to each transaction. */
  isContained = false
  readonly #sharesUser: boolean
  readonly #isPooled = new WeakMap<Connection, boolean>()
  readonly #trials = new WeakMap<Connection, HookTrial>()

  constructor(sharesUser: boolean) {
    this.#sharesUser = sharesUser
  }

  /** Takes the place of the application's `hook`, on a new connection and after each reset. */
  async onConnect(connection: Connection, hook: Hook | undefined): Promise<void> {
    const isPooled = this.#isPooled.get(connection) ?? (await leadsThroughPooler(connection))
    this.#isPooled.set(connection, isPooled)

    if (isPooled && this.#sharesUser) {
      this.isContained = true
      await sendAndWait(connection, 'BEGIN')
      this.#trials.set(connection, new HookTrial(connection))
    }

    await hook?.(connection)
    if (isPooled) applyToEachTransaction(connection, [READ_ONLY])
    else await sendAndWait(connection, 'SET default_transaction_read_only = on')
  }

  /** Call it when the listeners have finished too. If it rejects, the connection must be closed. */
  async finish(connection: Connection): Promise<void> {
    const trial = this.#trials.get(connection)
    if (trial === undefined) return

    this.#trials.delete(connection)
    trial.stop()
    if (trial.hasLostStatements) throw new ConfigurationError(NOT_CONTAINED)

    const query = { text: CHANGED_SETTINGS, values: [[...trial.customNames]], types: OWN_TYPES }
    const { rows } = await sendAndWait(connection, query).catch(cause => {
      throw cause?.code === '25P02' ? new ConfigurationError(NOT_CONTAINED, { cause }) : cause
    })
    await sendAndWait(connection, 'ROLLBACK')
    applyToEachTransaction(connection, [READ_ONLY, ...rows.filter(({ setting }) => setting !== null)])
  }
}

/** A pooler makes up the process id that it gives at the login. */
async function leadsThroughPooler(connection: Connection): Promise<boolean> {
  const { rows } = await sendAndWait(connection, { text: 'SELECT pg_catalog.pg_backend_pid() AS pid', types: OWN_TYPES })
  return Number(rows[0].pid) !== processIdOf(connection)
}
