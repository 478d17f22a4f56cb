import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { AuthorityStatus } from '../../core/cluster/authority.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { mysqlAdmin } from '../../engines/mysql/admin/mysql-admin.ts'
import { postgresAdmin } from '../../engines/postgres/admin/postgres-admin.ts'
import type { Admin, AdminConfig, ObservedDatabase, ServerGroup, ServerStatus } from '../../engines/sql/admin/admin.ts'
import { type Finding, findingsOf, serverFindings, worstFirst } from '../../engines/sql/admin/findings.ts'
import { engineOf } from '../../verify/engines/index.ts'
import { UsageError, usageErrorOf } from '../errors.ts'

/** One line of the report's table. */
export interface NodeLine extends ServerStatus {
  readonly version: string | undefined
  /** PostgreSQL only. */
  readonly timeline?: number | undefined
  /** PostgreSQL only. */
  readonly behindBytes?: number | undefined
  /** MySQL only: how many transactions the node lacks. */
  readonly behind?: number | undefined
}

export interface StatusReport {
  /** Whether the guarantee can be given, in every region. */
  readonly ok: boolean
  /** All nodes. If there are several regions, `region` is the number of the node's region. */
  readonly nodes: readonly NodeLine[]
  readonly findings: readonly Finding[]
  /** The system outside of Tidemark that names the primary, such as Patroni. `undefined`: Tidemark decides by itself. */
  readonly authority: AuthorityStatus | undefined
}

/** The longest time that a report waits for missing facts, such as how old the data of a replica are. */
const SETTLE_MS = 2_500
const SETTLE_STEP_MS = 20
const TIMEOUT_MS = 5_000

/** Observes a cluster, or several regions: opens Tidemark on each, and also asks each server about its settings. */
export class Observer {
  readonly #admin: Admin
  readonly #hasAuthority: boolean
  readonly #signal: AbortSignal
  /** The open database of each group of servers (a cluster or a region). A group gets one once one of its servers can be used. */
  readonly #opened = new Map<string, ObservedDatabase>()

  /** Throws `UsageError` for URLs that cannot be used. */
  constructor(urls: readonly string[], signal: AbortSignal, authority?: readonly string[]) {
    const config: AdminConfig = {
      ...(authority && { authority }),
      secret: randomBytes(32).toString('base64url'),
      // No application waits for this process, so slow servers may take longer than usual.
      pollTimeoutMs: TIMEOUT_MS,
      connectTimeoutMs: TIMEOUT_MS,
      logger: { warn: () => {} }, // The report contains the same findings.
    }

    this.#signal = signal
    this.#hasAuthority = authority !== undefined
    try {
      this.#admin = (engineOf(urls[0]!).name === 'postgres' ? postgresAdmin : mysqlAdmin)(urls, config)
    } catch (error) {
      throw usageErrorOf(error)
    }
  }

  /**
   * Asks all servers, and resolves to the report. A node that fails is part of the report, and no reason to reject.
   * Rejects with `UsageError` if there are several regions and the option `--authority`: an authority can name only
   * one primary.
   */
  async report(): Promise<StatusReport> {
    const groups = await this.#admin.examine()
    if (groups.length > 1 && this.#hasAuthority) {
      throw new UsageError('These are the servers of several regions. With --authority, give the URLs of one region')
    }
    const reports = await Promise.all(groups.map(group => this.#reportOn(group, groups.length === 1)))
    const findings = worstFirst(reports.flatMap(report => report.findings))
    return {
      ok: !findings.some(({ severity }) => severity === 'fatal'),
      nodes: reports.flatMap(({ nodes }) => nodes),
      findings,
      authority: [...this.#opened.values()][0]?.authority,
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#opened.values()].map(db => db.close()))
  }

  async #reportOn(group: ServerGroup, isOnly: boolean): Promise<Pick<StatusReport, 'nodes' | 'findings'>> {
    const { region, servers } = group
    // Nobody knows the region of servers that have never answered.
    const isUnknown = region === undefined && !isOnly
    const statuses = isUnknown ? servers.map(({ name }) => unheard(name, 'no response')) : await this.#statuses(group)

    const reports = servers.map(server => ({
      status:
        statuses.find(({ node }) => node === server.name) ?? unheard(server.name, 'is another address of a server in this list'),
      server,
    }))

    return {
      nodes: reports.map(({ status, server }) => ({ ...status, region, version: server.facts?.version })),
      findings: isUnknown ? serverFindings(reports, false) : findingsOf(reports, this.#admin.advice, region),
    }
  }

  async #statuses({ servers, open }: ServerGroup): Promise<readonly ServerStatus[]> {
    const key = servers.map(({ name }) => name).join()
    let db = this.#opened.get(key)
    try {
      db ??= await open()
      this.#opened.set(key, db)
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      return servers.map(({ name }) => unheard(name, error.message))
    }

    // A replica's staleness is known only after it has applied a position that Tidemark saw on the primary before.
    const isOpen = ({ usable, role, stalenessMs }: ServerStatus) => usable && role === 'replica' && stalenessMs === undefined
    // If a second server takes writes, the primary is asked again whether it still is one.
    const isContested = (nodes: readonly ServerStatus[]) => nodes.filter(({ role }) => role === 'primary').length > 1
    const deadline = performance.now() + SETTLE_MS
    const isSettling = (nodes: readonly ServerStatus[]) => nodes.some(isOpen) || isContested(nodes)
    while (isSettling(db.status()) && performance.now() < deadline && !this.#signal.aborted) await sleep(SETTLE_STEP_MS)
    return db.status()
  }
}

function unheard(node: string, problem: string): ServerStatus {
  return {
    node,
    role: undefined,
    usable: false,
    problem,
    region: undefined,
    balanced: false,
    applied: undefined,
    stalenessMs: undefined,
    inFlight: 0,
    latencyMs: undefined,
    ageMs: 0,
  }
}
