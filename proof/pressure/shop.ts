/** The application of one row, on the plain pools or on Tidemark's. */

import type { IncomingMessage } from 'node:http'
import type { TidemarkImpl } from '../../src/engines/postgres/database.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { replica, wait } from '../../src/index.ts'
import { Link } from '../../src/testing/network/link.ts'
import { Site } from '../../test/rules/table/site.ts'
import { portOf, SECRET, withPort } from '../../test/support/database.ts'
import { partsOf } from '../../test/support/inside.ts'
import { PATIENCE_MS } from '../../test/support/patience.ts'
import { until } from '../../test/support/until.ts'
import { QUIET } from '../parity/way.ts'
import { openDatabase, plainPool } from './drivers.ts'
import { nameOf, type Row } from './row.ts'
import { CURRENT_REPLICA, PAUSED_REPLICA, type Servers } from './servers.ts'
import { LONG_TIMEOUT_MS, type Query, type Rows, type Target, type TwoPools } from './stack.ts'
import { Tally } from './tally.ts'

export type Kind = 'plain' | 'Tidemark'
/** Runs `work` as the next request of one client. */
export type Visitor = <T>(work: () => Promise<T>) => Promise<T>

/** A silent primary counts as dead after eight polls. On a busy machine, a healthy replica often misses the default timeout. */
const SILENT_POLL_TIMEOUT_MS = 2_000
/**
 * After a gap of two intervals and timeouts, a process counts as frozen. Its next poll of the primary then lasts as long as the
 * row's long timeout for connecting, and all requests wait for that. A busy machine must not cause such a gap.
 */
const SILENT_POLL_INTERVAL_MS = 6_000

export class Shop {
  readonly tally = new Tally()
  readonly kind: Kind
  readonly row: Row
  readonly servers: Servers
  pools!: TwoPools
  /** Sends a read that must stay off the primary. */
  report: Query = sql => this.pools.reader.query(`/* tidemark: replica */ ${sql}`)
  /** Lies in front of the primary if the row silences it, so that other rows can share the cluster. */
  link: Link | undefined
  #site: Site | undefined
  #ending: Promise<unknown> | undefined
  readonly #cleanups: (() => Promise<unknown>)[] = []

  constructor(kind: Kind, row: Row, servers: Servers) {
    this.kind = kind
    this.row = row
    this.servers = servers
  }

  /** Whether a client must see its own writes. */
  get hasGuarantee(): boolean {
    return this.#site !== undefined
  }

  async open(): Promise<void> {
    const { stack, setting } = this.row
    const target = await this.#target()
    const options = this.kind === 'plain' ? undefined : { ...this.#commonOptions(), ...setting.options?.(target) }

    this.pools = await stack.open(target, options)
    this.#cleanups.push(() => this.pools.db?.close() ?? this.end())
    if (this.pools.db !== undefined && this.link !== undefined) waitForReplicaPolls(this.pools.db)
    if (setting.hasReportsPool) await this.#openReportsPool(target)
    if (this.pools.db !== undefined && setting.middleware !== 'off') await this.#mountMiddleware(this.pools.db)

    if (stack.keepsRouting) await this.#warmUp()
  }

  /** How many polls in a row the primary has left unanswered. `undefined` for the plain pools. */
  get missedPolls(): number | undefined {
    return (this.pools.db as TidemarkImpl | undefined)?.partsForAdapter().core.cluster.primary?.health.unanswered
  }

  /** A client that keeps cookies. */
  newBrowser(): Visitor {
    const cookies = new Map<string, string>()
    return work => this.#site?.request(cookies, work, { method: 'POST' }) ?? work()
  }

  /** A signed-in client that keeps no cookies. */
  newBearer(): Visitor {
    const headers = { authorization: `Bearer user-${this.servers.newId()}` }
    return work => this.#site?.request(new Map(), work, { method: 'POST', headers }) ?? work()
  }

  /** Ends the two pools, once. */
  end(): Promise<unknown> {
    this.#ending ??= this.pools.end()
    return this.#ending
  }

  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup()
  }

  async #target(): Promise<Target> {
    const { servers, row } = this
    const replica = servers.url(row.condition.isReplicaPaused ? PAUSED_REPLICA : CURRENT_REPLICA)
    const target = { engine: servers.engine, primary: servers.url('primary'), replica, size: row.size }
    if (!row.condition.isPrimarySilent) return target

    const link = await Link.open(() => portOf(target.primary))
    this.link = link
    this.#cleanups.push(() => link.close())
    return { ...target, primary: withPort(target.primary, link.port) }
  }

  /**
   * A statement's first runs may use the primary, while Tidemark checks the catalog. And with the short timeout of a row that
   * silences its primary, a busy machine may have answered none of the first polls.
   */
  async #warmUp(): Promise<void> {
    const { db } = this.pools
    if (db !== undefined) await until(() => db.status().every(({ usable }) => usable), `all servers answer ${nameOf(this.row)}`)

    const read = this.servers.slowReadUntil(0)
    for (const send of [this.report, this.pools.reader.query]) {
      await until(async () => !ranOnPrimary(await send(read)), `the replica serves ${this.kind}, ${nameOf(this.row)}`)
    }
  }

  #commonOptions(): object {
    const polls = this.row.condition.isPrimarySilent
      ? { pollTimeoutMs: SILENT_POLL_TIMEOUT_MS, pollIntervalMs: SILENT_POLL_INTERVAL_MS }
      : { pollTimeoutMs: PATIENCE_MS }
    // Otherwise the machine's speed would decide whether a database has become idle while the other rows were opening.
    const idleAfterMs = LONG_TIMEOUT_MS
    return {
      guarantee: 'read-your-writes',
      name: `shop-${this.servers.newId()}`,
      secret: SECRET,
      logger: QUIET,
      ...polls,
      idleAfterMs,
    }
  }

  async #mountMiddleware(db: Tidemark): Promise<void> {
    const user = (request: IncomingMessage) => request.headers.authorization
    const site = await Site.open(db, this.row.setting.middleware === 'with users' ? { user } : undefined)
    this.#site = site
    this.#cleanups.push(() => site.close())
  }

  async #openReportsPool(target: Target): Promise<void> {
    if (this.kind === 'plain') {
      const pool = plainPool(target.engine, target.replica, target.size)
      this.report = pool.query
      this.#cleanups.push(pool.end)
      return
    }

    const reports = await openDatabase(target, {
      ...this.#commonOptions(),
      pollTimeoutMs: PATIENCE_MS,
      ...(target.engine === 'mysql' ? { primary: target.primary } : { authority: async () => undefined }),
      replicas: target.replica,
      ladder: [replica(), wait({ budgetMs: 5_000 })],
    })
    this.report = async sql => {
      const result = await reports.session().query(sql, [], { on: 'replica' })
      return Array.isArray(result) ? result[0] : result.rows
    }
    this.#cleanups.push(() => reports.close())
  }
}

/**
 * The short poll timeout is meant for the silent primary. A replica that missed it on a busy machine would count as down too,
 * which is another situation than the row's: its queued reads would move to the primary.
 */
function waitForReplicaPolls(db: Tidemark): void {
  for (const target of partsOf(db).core.nodes) {
    const probe = target.probe.bind(target)
    if (!target.spec.declaredPrimary) target.probe = () => probe(PATIENCE_MS)
  }
}

/** For the rows of `Servers.slowReadUntil`. */
export function ranOnPrimary(rows: Rows): boolean {
  return Number(rows[0]!.on_primary) === 1
}
