/**
 * Finds out which server answers on a connection to one node, and how to ask it for its position.
 *
 * **A server that refuses these queries**, as Amazon Aurora does, is asked only what every PostgreSQL answers: its
 * role and its start. Its position stays unknown, and is never made up: a cache would take an unchanging position for
 * proof that nothing was written. So every session with a write stays uncertain, and the primary serves it.
 *
 * Once a primary has refused, all connections to it are asked in the plain way until the process ends. Otherwise one
 * server would go by two names, and each new connection would leave an error in its log.
 */

import type pg from 'pg'
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { ConnectionKind } from '../../../../core/node/node-view.ts'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import { withoutServerSuffix } from '../../../sql/connections/separate-pools.ts'
import { codeOf } from '../../driver/driver-errors.ts'
import { ServerReplacedError } from '../../server/answerer.ts'
import { type IdentifiedServer, identifyServer, type RunQuery } from '../../server/internal-queries.ts'
import { OWN_TYPES } from '../../server/own-types.ts'
import { identifyPlainly } from '../../server/plain-queries.ts'
import { type CheckRow, identityOf, isSameStart, startOf } from '../../server/position-query.ts'
import { RememberedCheck } from '../../server/remembered-check.ts'
import { ConnectionView } from '../../server/settings/connection-view.ts'
import type { RunRowQuery } from '../../server/settings/settings-sample.ts'
import type { SearchPath } from '../../statement/index.ts'
import type { ServerChecks } from './server-checks.ts'
import type { SettingsWatch } from './settings-watch.ts'

/** Identifies the server behind a pool's connection. `isNew`: nobody has used the connection yet. */
export type Identify = (
  processID: number | undefined,
  runQuery: RunQuery,
  isNew: boolean,
  client: pg.ClientBase,
) => Promise<IdentifiedServer>

/** Runs `work` on a new connection, as the user of the option `monitor`. */
export type AsMonitor = <T>(work: (client: pg.Client) => Promise<T>) => Promise<T>

export interface IdentifierContext {
  readonly node: Node
  readonly cluster: Cluster
  readonly settings: SettingsWatch
  readonly checks: ServerChecks
  /** Without the option `monitor`, the monitor has the server's configured user. */
  readonly asMonitor: AsMonitor
  readonly hasMonitorUser: boolean
  /** The application's user, as it is configured. */
  readonly user: string | undefined
}

interface SeparateLogin {
  /** Whether the server's ordinary connections have the same user. */
  readonly sharesUser: boolean
  /** Whether a new connection shows how the read pool's statements run. */
  showsReader(): boolean
}

const REACHES_REPLICA =
  "the read pool's login leads to a replica even at the primary's address. Choose the server by the address, and not by the user or by an option"

export const REFUSALS = new Set([
  '0A000', // feature_not_supported
  '42501', // insufficient_privilege
  '42883', // undefined_function
  '55000', // object_not_in_prerequisite_state
])

export class Identifier {
  /** Gets a line for the operator. */
  warn: (message: string) => void = () => {}
  /** The search path of the application's newest connection. `undefined`: it has had none. */
  applicationPath: SearchPath | undefined
  readonly #node: Node
  readonly #cluster: Cluster
  readonly #asMonitor: AsMonitor | undefined
  readonly #settings: SettingsWatch
  readonly #context: IdentifierContext
  readonly #checks = { monitor: new RememberedCheck(), application: new RememberedCheck() }
  #refusal: string | undefined
  #hasWarned = false

  constructor(context: IdentifierContext) {
    this.#context = context
    this.#settings = context.settings
    this.#node = context.node
    this.#cluster = context.cluster
    this.#asMonitor = context.hasMonitorUser ? context.asMonitor : undefined
  }

  /** For the monitor's connection. */
  async ofMonitor(processID: number | undefined, runQuery: RunQuery): Promise<IdentifiedServer> {
    const check = this.#checks.monitor
    const querySettings = () => this.#querySettings('monitor', runQuery)

    // Both queries share a round trip, except through a pooler (`driver/plan.ts`).
    const identifying = this.#identify(processID, runQuery, check)
    const [server] = await Promise.all([identifying, check.wasDirect ? querySettings() : identifying.then(querySettings)])
    this.noteView('monitor', server.row)
    return server
  }

  /** For the application's connections. A used connection may have its user's search path, which says nothing of the node. */
  readonly ofApplication: Identify = async (processID, runQuery, isNew, client) => {
    const server = await this.#identify(processID, runQuery, this.#checks.application)
    if (isNew) {
      await this.#querySettings('application', runQuery)
      this.noteView('application', server.row)
      this.applicationPath = server.row.search_path
    }
    return this.#checked(await this.#completed(await asLoginRole(server, processID, runQuery)), runQuery, client)
  }

  /** For a pool's own connections to the primary. Their user may lack all of Tidemark's privileges. */
  forSeparatePool({ sharesUser, showsReader }: SeparateLogin): Identify {
    const check = new RememberedCheck()
    const asMonitor = sharesUser ? this.#asMonitor : this.#context.asMonitor

    return async (processID, runQuery, isNew, client) => {
      const server = await this.#identify(processID, runQuery, check)
      if (server.row.recovering && !sharesUser && this.#node.role === 'primary') throw new ConfigurationError(REACHES_REPLICA)
      if (isNew && showsReader()) {
        await this.#querySettings('reader', runQuery)
        this.noteView('reader', server.row)
      }
      return this.#checked(await this.#completed(await asLoginRole(server, processID, runQuery), asMonitor), runQuery, client)
    }
  }

  /** For Tidemark's other pools. They lack the application's set-up. */
  forOwnPool(): Identify {
    const check = new RememberedCheck()
    return async (processID, runQuery) => {
      const server = await this.#identify(processID, runQuery, check)
      return this.#completed(await asLoginRole(server, processID, runQuery))
    }
  }

  noteView(kind: ConnectionKind, row: CheckRow): void {
    const { hasMonitorUser, user: configured } = this.#context
    const user = kind === 'monitor' && hasMonitorUser ? withoutServerSuffix(configured) : row.user_name
    const isProxy = this.#settings.names === undefined
    this.#cluster.noteView(this.#node, kind, new ConnectionView(row, this.#settings.samples[kind], isProxy ? undefined : user))
  }

  async #querySettings(kind: ConnectionKind, runQuery: RunQuery): Promise<void> {
    await this.#settings.connected(kind, forRows(runQuery))
  }

  async #checked(server: IdentifiedServer, runQuery: RunQuery, client: pg.ClientBase): Promise<IdentifiedServer> {
    const { incarnation, version } = identityOf(server.row)
    if (!server.row.recovering) await this.#context.checks.reachedPrimary(client)
    await this.#context.checks.connected(incarnation, version, forRows(runQuery))
    return server
  }

  async #identify(processID: number | undefined, runQuery: RunQuery, check = new RememberedCheck()): Promise<IdentifiedServer> {
    if (this.#refusal !== undefined) return identifyPlainly(processID, runQuery, this.#refusal)
    try {
      return await check.identify(processID, runQuery)
    } catch (error) {
      if (!REFUSALS.has(codeOf(error))) throw error
      const server = await identifyPlainly(processID, runQuery, (error as Error).message)
      if (!server.row.recovering) this.#refusal = server.row.refusal
      return server
    }
  }

  /**
   * Asks again as the monitor's user, if the application's user may not see all answers.
   *
   * The server cannot have restarted between the two answers: the application's connection was open before this
   * internal query, and a restart would have closed it. That does not hold behind a pooler, so a standby there is not asked.
   */
  async #completed(server: IdentifiedServer, asMonitor = this.#asMonitor): Promise<IdentifiedServer> {
    const { row: own, isPooled } = server
    if (own.may_see || asMonitor === undefined) return server
    if (isPooled && own.recovering) {
      this.#warnOfMissingPrivileges(own.user_name)
      return server
    }

    const internalQuery = (client: pg.Client) =>
      this.#identify(undefined, async each => (await client.query<CheckRow>({ ...each })).rows[0])
    const row = await asMonitor(internalQuery).then(
      answer => answer.row,
      error => this.#withoutMonitor(own, error),
    )
    if (!isSameStart(startOf(own.incarnation), startOf(row.incarnation))) throw new ServerReplacedError()
    return { ...server, row: { ...row, pid: own.pid, search_path: own.search_path } }
  }

  /** The connection fails its check, but the monitor finds the replica healthy. So nothing else would report the cause. */
  #warnOfMissingPrivileges(user: string): void {
    if (this.#hasWarned) return

    this.#hasWarned = true
    this.warn(
      `${this.#node.id} serves no reads: behind a pooler, the user "${user}" needs the same privileges as the ` +
        `monitoring user. On the primary, run the SQL that this prints: npx --no tidemark grants ${user}`,
    )
  }

  /**
   * A primary needs no more rights: it has every write, in whichever life. Its answer only lacks the start of the
   * checkpointer. That must not look like a restart, which would close the connections that work.
   */
  #withoutMonitor(own: CheckRow, error: unknown): CheckRow {
    if (own.recovering) throw error
    const { incarnation } = this.#node
    return incarnation?.startsWith(`${own.incarnation}/`) ? { ...own, incarnation } : own
  }
}

function forRows(runQuery: RunQuery): RunRowQuery {
  return <Row>(text: string) => runQuery({ text, types: OWN_TYPES }) as Promise<Row | undefined>
}

/**
 * Repeats the check under the login's role, if a connection hook has switched to a role that may not see all answers. Two
 * statements in one text form a transaction, so the hook's role is back afterwards, also after an error. The connection's later
 * position queries remain those that the hook's role may run.
 */
async function asLoginRole(
  server: IdentifiedServer,
  processID: number | undefined,
  runQuery: RunQuery,
): Promise<IdentifiedServer> {
  if (server.row.may_see || !server.row.can_leave_role) return server

  const { row } = await identifyServer(processID, query =>
    runQuery({ ...query, text: `SET LOCAL role TO DEFAULT; ${query.text}` }),
  )
  return row.may_see ? { ...server, row: { ...row, search_path: server.row.search_path } } : server
}
