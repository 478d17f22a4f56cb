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
import type { Cluster } from '../../../../core/cluster/cluster.js'
import type { Node } from '../../../../core/node/node.js'
import type { NodeViews } from '../../../../core/node/node-view.js'
import { codeOf } from '../../driver/driver-errors.js'
import { ServerReplacedError } from '../../server/answerer.js'
import { ConnectionView } from '../../server/connection-view.js'
import { type IdentifiedServer, identifyServer, type RunQuery } from '../../server/internal-queries.js'
import { OWN_TYPES } from '../../server/own-types.js'
import { identifyPlainly } from '../../server/plain-queries.js'
import { type CheckRow, isSameStart, startOf } from '../../server/position-query.js'
import { RememberedCheck } from '../../server/remembered-check.js'
import type { SearchPath } from '../../statement/index.js'
import type { SettingsWatch } from './settings-watch.js'

/** Identifies the server behind a pool's connection. `isNew`: nobody has used the connection yet. */
export type Identify = (processID: number | undefined, runQuery: RunQuery, isNew: boolean) => Promise<IdentifiedServer>

/** Runs `work` on a new connection, as the user of the option `monitor`. */
export type AsMonitor = <T>(work: (client: pg.Client) => Promise<T>) => Promise<T>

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
  readonly #checks = { monitor: new RememberedCheck(), application: new RememberedCheck() }
  #refusal: string | undefined
  #hasWarned = false

  constructor(node: Node, cluster: Cluster, asMonitor: AsMonitor | undefined, settings: SettingsWatch) {
    this.#settings = settings
    this.#node = node
    this.#cluster = cluster
    this.#asMonitor = asMonitor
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
  readonly ofApplication: Identify = async (processID, runQuery, isNew) => {
    const server = await this.#identify(processID, runQuery, this.#checks.application)
    if (isNew) {
      await this.#querySettings('application', runQuery)
      this.noteView('application', server.row)
      this.applicationPath = server.row.search_path
    }
    return this.#completed(await asLoginRole(server, processID, runQuery))
  }

  /** For Tidemark's other pools. They lack the application's set-up. */
  forOwnPool(): Identify {
    const check = new RememberedCheck()
    return async (processID, runQuery) => {
      const server = await this.#identify(processID, runQuery, check)
      return this.#completed(await asLoginRole(server, processID, runQuery))
    }
  }

  noteView(kind: keyof NodeViews, row: CheckRow): void {
    this.#cluster.noteView(this.#node, kind, new ConnectionView(row, this.#settings.samples[kind]))
  }

  async #querySettings(kind: keyof NodeViews, runQuery: RunQuery): Promise<void> {
    await this.#settings.connected(kind, <Row>(text: string) => runQuery({ text, types: OWN_TYPES }) as Promise<Row | undefined>)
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
  async #completed(server: IdentifiedServer): Promise<IdentifiedServer> {
    const { row: own, isPooled } = server
    if (own.may_see || this.#asMonitor === undefined) return server
    if (isPooled && own.recovering) {
      this.#warnOfMissingPrivileges(own.user_name)
      return server
    }

    const internalQuery = (client: pg.Client) =>
      this.#identify(undefined, async each => (await client.query<CheckRow>({ ...each })).rows[0])
    const row = await this.#asMonitor(internalQuery).then(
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
