/**
 * Sets up one pool's own connections to the primary, so that nothing of its setup reaches the writer.
 *
 * **The read pool cannot write.** A direct connection is made read-only after the application's hook. Behind a pooler such a SET
 * would stay on a session that other clients get next. So there each transaction is made read-only instead (`transaction-settings.ts`).
 *
 * **A pooler gives the same sessions to all clients of one user.** If that is the writer's user too, the reader's hooks could make
 * the writer read-only, or give it their role. So they run in a transaction that is rolled back, and the settings that the
 * server reports at its end are applied to each later transaction.
 *
 * **In session mode** the hooks could run as usual. That verdict is no proof, so the read pool relies on it only if its hooks
 * create temporary objects, which the rollback would remove.
 *
 * **A pool that may write** also sends statements that cannot share a transaction with settings (`send/pooler/outside-transaction.ts`).
 * So it gets as few as possible: none in session mode, and none for what an ORM sets on every connection.
 */
import type pg from 'pg'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { HookTrial } from '../../driver/clients/hook-trial.ts'
import { type Connection, OWN_TYPES, processIdOf, sendAndWait } from '../../driver/driver.ts'
import { literal } from '../../statement/index.ts'
import type { PoolMode } from '../identify/pool-mode.ts'
import { applyToEachTransaction, type Setting } from './transaction-settings.ts'

type Hook = (client: pg.ClientBase) => unknown

export interface SeparateSetUpContext {
  readonly isReadOnly: boolean
  /** Whether the server's ordinary connections have the same user. */
  readonly sharesUser: boolean
  probeMode(connection: Connection): Promise<PoolMode>
}

const READ_ONLY: Setting = { name: 'transaction_read_only', setting: 'on' }
const READ_ONLY_DEFAULT = 'default_transaction_read_only'
/** Sequelize sets these. A pooler keeps the first two with its client, and the last changes no result. */
const MAY_LAST: ReadonlySet<string> = new Set(['TimeZone', 'standard_conforming_strings', 'client_min_messages'])

/**
 * `pg_settings` lists neither custom settings, the session user nor the role. The last two come last, since they may not make the
 * other settings. The statistics still show the user of the login.
 */
const CHANGED_SETTINGS = `SELECT name, pg_catalog.current_setting(name, true) AS setting FROM (
  SELECT name, 1 AS place FROM pg_catalog.pg_settings WHERE source OPERATOR(pg_catalog.=) 'session'
    AND name OPERATOR(pg_catalog.!~) '^(application_name|client_encoding|transaction_(read_only|isolation|deferrable)|default_transaction_deferrable)$'
  UNION SELECT pg_catalog.unnest($1::pg_catalog.text[]), 1
  UNION SELECT 'session_authorization', 2 FROM pg_catalog.pg_stat_get_activity(pg_catalog.pg_backend_pid())
    WHERE pg_catalog.pg_get_userbyid(usesysid) OPERATOR(pg_catalog.<>) SESSION_USER
  UNION SELECT 'role', 3 WHERE pg_catalog.current_setting('role') OPERATOR(pg_catalog.<>) 'none') AS names ORDER BY place`

const HAS_TEMPORARY = 'SELECT 1 WHERE pg_catalog.pg_my_temp_schema() OPERATOR(pg_catalog.<>) 0'

const NOT_CONTAINED =
  "behind a pooler, a reader's connection hook could change the writer's sessions, because Tidemark cannot parse a text of it that may end a transaction. Give the reader a database user of its own, or let its hooks send only SET statements"

export class SeparateSetUp {
  /** Whether hooks must not run again after a reset, because their settings are applied to each transaction. */
  isContained = false
  readonly #context: SeparateSetUpContext
  readonly #isPooled = new WeakMap<Connection, boolean>()
  readonly #trials = new WeakMap<Connection, HookTrial>()
  #mode: Promise<PoolMode> | undefined
  #hasTemporary = false

  constructor(context: SeparateSetUpContext) {
    this.#context = context
  }

  /** Takes the place of the application's `hook`, on a new connection and after each reset. */
  async onConnect(connection: Connection, hook: Hook | undefined): Promise<void> {
    if (await this.#mustContain(connection)) {
      this.isContained = true
      this.#trials.set(connection, await HookTrial.begin(connection))
    }

    await hook?.(connection)
    if (!this.#context.isReadOnly) return

    if (await this.#leadsThroughPooler(connection)) applyToEachTransaction(connection, [READ_ONLY])
    else await sendAndWait(connection, `SET ${READ_ONLY_DEFAULT} = on`)
  }

  /** Call it when the listeners have finished too. If it rejects, the connection must be closed. */
  async finish(connection: Connection): Promise<void> {
    const trial = this.#trials.get(connection)
    if (trial === undefined) return

    this.#trials.delete(connection)
    trial.stop()
    if (trial.hasLostStatements) throw new ConfigurationError(NOT_CONTAINED)

    if ((await this.#mode) === 'session' && (await sendAndWait(connection, HAS_TEMPORARY)).rowCount === 1) {
      this.#hasTemporary = true
      this.isContained = false
      await sendAndWait(connection, 'COMMIT')
      return
    }

    const { rows } = await sendAndWait(connection, { text: CHANGED_SETTINGS, values: [[...trial.customNames]], types: OWN_TYPES })
    await sendAndWait(connection, 'ROLLBACK')

    const made: Setting[] = rows.filter(({ name, setting }) => setting !== null && name !== READ_ONLY_DEFAULT)
    const hasReadOnlyHook = rows.some(({ name, setting }) => name === READ_ONLY_DEFAULT && setting === 'on')
    if (this.#context.isReadOnly || hasReadOnlyHook) applyToEachTransaction(connection, [READ_ONLY, ...made])
    else await applyForWrites(connection, made)
  }

  async #mustContain(connection: Connection): Promise<boolean> {
    const { isReadOnly, sharesUser, probeMode } = this.#context
    if (!sharesUser || !(await this.#leadsThroughPooler(connection))) return false

    // Containing the hooks is safe in either mode.
    this.#mode ??= probeMode(connection).catch(() => 'transaction')
    return (await this.#mode) === 'transaction' || (isReadOnly && !this.#hasTemporary)
  }

  /** A pooler makes up the process id that it gives at the login. */
  async #leadsThroughPooler(connection: Connection): Promise<boolean> {
    if (!this.#isPooled.has(connection)) {
      const { rows } = await sendAndWait(connection, { text: 'SELECT pg_catalog.pg_backend_pid() AS pid', types: OWN_TYPES })
      this.#isPooled.set(connection, Number(rows[0].pid) !== processIdOf(connection))
    }
    return this.#isPooled.get(connection) === true
  }
}

async function applyForWrites(connection: Connection, settings: readonly Setting[]): Promise<void> {
  if (settings.some(({ name }) => !MAY_LAST.has(name))) return applyToEachTransaction(connection, settings)

  const commands = settings.map(({ name, setting }) => `SET "${name}" TO ${literal(setting)}`)
  if (commands.length > 0) await sendAndWait(connection, commands.join('; '))
}
