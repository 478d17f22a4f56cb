import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { ConfigurationError } from '../../core/support/errors.js'
import type { PostgresNodeSpec } from '../../engines/postgres/config.js'
import { authorityUrls } from '../../engines/postgres/connections/authority.js'
import { loadDriver } from '../../engines/postgres/driver/driver.js'
import {
  type AuthorityStatus,
  type NodeStatus,
  type Tidemark,
  type TidemarkConfig,
  tidemark,
} from '../../engines/postgres/index.js'
import { nodeSpecs } from '../../engines/postgres/node-specs.js'
import { UsageError, usageErrorOf } from '../errors.js'
import { type Finding, findingsOf, type RegionOfSeveral, silentServers, worstFirst } from './findings.js'
import { type Group, groupByRegion, type Server } from './group-by-region.js'
import { inspect } from './inspect.js'
import { findLateRegions } from './late-regions.js'

export interface StatusReport {
  /** Whether the guarantee can be given, in every region. */
  readonly ok: boolean
  /** All nodes. If there are several regions, `region` is the number of the node's region. */
  readonly nodes: readonly (NodeStatus & { readonly version: string | undefined })[]
  readonly findings: readonly Finding[]
  /** The system outside of Tidemark that names the primary, such as Patroni. `undefined`: Tidemark decides by itself. */
  readonly authority: AuthorityStatus | undefined
}

/** The longest time that a report waits for missing facts, such as how old the data of a replica are. */
const SETTLE_MS = 1_000
const SETTLE_STEP_MS = 20
const TIMEOUT_MS = 5_000

/** Observes a cluster, or several regions: opens Tidemark on each, and also asks each server about its settings. */
export class Observer {
  readonly #config: Omit<TidemarkConfig, 'nodes'>
  readonly #specs: readonly PostgresNodeSpec[]
  readonly #signal: AbortSignal
  /** PostgreSQL's system identifier of each server that has answered once. */
  readonly #systems = new Map<string, string>()
  /**
   * The open {@link Tidemark} for each group of servers (a cluster or a region). A group gets one as soon as one of its servers
   * can be used.
   */
  readonly #opened = new Map<string, Tidemark>()

  /** Throws `UsageError` for URLs that cannot be used. */
  constructor(urls: readonly string[], signal: AbortSignal, authority?: readonly string[]) {
    this.#config = {
      ...(authority && { authority }),
      secret: randomBytes(32).toString('base64url'),
      // No application waits for this process, so slow servers may take longer than usual.
      pollTimeoutMs: TIMEOUT_MS,
      connectTimeoutMs: TIMEOUT_MS,
      logger: { warn: () => {} }, // The report contains the same findings.
    }
    this.#signal = signal
    try {
      if (authority !== undefined) authorityUrls(authority)
      this.#specs = nodeSpecs({ ...this.#config, nodes: urls })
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
    const driver = await loadDriver()
    const inspections = await Promise.all(this.#specs.map(spec => inspect(spec, driver)))
    const servers = this.#specs.map((spec, i) => ({ spec, inspection: inspections[i]! }))
    const groups = groupByRegion(servers, this.#systems)
    if (groups.length > 1 && this.#config.authority !== undefined) {
      throw new UsageError('These are the servers of several regions. With --authority, give the URLs of one region')
    }
    const late = await findLateRegions(servers, driver)
    const reports = await Promise.all(groups.map(group => this.#reportOn(group, groups, late)))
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

  async #reportOn(
    { region, servers }: Group,
    groups: readonly Group[],
    late: RegionOfSeveral['late'],
  ): Promise<Pick<StatusReport, 'nodes' | 'findings'>> {
    const isUnknown = region === undefined && groups.length > 1
    const statuses = isUnknown ? servers.map(({ spec }) => unheard(spec.id, 'no answer')) : await this.#statuses(servers)
    const reports = servers.map(({ spec, inspection }) => ({
      status: statuses.find(({ node }) => node === spec.id) ?? unheard(spec.id, 'is another address of a server in this list'),
      inspection,
    }))
    const others = groups.filter(group => group.region !== undefined && group.region !== region).length
    return {
      nodes: reports.map(({ status, inspection }) => ({
        ...status,
        region,
        version: 'facts' in inspection ? inspection.facts.version : undefined,
      })),
      findings: isUnknown
        ? silentServers(reports)
        : findingsOf(reports, region === undefined ? undefined : { region, others, late }),
    }
  }

  async #statuses(servers: readonly Server[]): Promise<readonly NodeStatus[]> {
    const key = servers.map(({ spec }) => spec.id).join()
    let db = this.#opened.get(key)
    try {
      db ??= await tidemark({ ...this.#config, nodes: servers.map(({ spec }) => ({ name: spec.id, config: spec.clientConfig })) })
      this.#opened.set(key, db)
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      return servers.map(({ spec }) => unheard(spec.id, error.message))
    }
    // A replica's staleness is known only after it has applied a position that Tidemark saw on the primary before.
    const isOpen = ({ usable, role, stalenessMs }: NodeStatus) => usable && role === 'replica' && stalenessMs === undefined
    // If a second server takes writes, the primary is asked again whether it still is one.
    const isContested = (nodes: readonly NodeStatus[]) => nodes.filter(({ role }) => role === 'primary').length > 1
    const deadline = performance.now() + SETTLE_MS
    const isSettling = (nodes: readonly NodeStatus[]) => nodes.some(isOpen) || isContested(nodes)
    while (isSettling(db.status()) && performance.now() < deadline && !this.#signal.aborted) await sleep(SETTLE_STEP_MS)
    return db.status()
  }
}

function unheard(node: string, problem: string): NodeStatus {
  return {
    node,
    role: undefined,
    usable: false,
    problem,
    region: undefined,
    balanced: false,
    timeline: undefined,
    applied: undefined,
    behindBytes: undefined,
    stalenessMs: undefined,
    inFlight: 0,
    latencyMs: undefined,
    ageMs: 0,
  }
}
