/** One process of an application, with the real database, exchange and cache. A restart creates all of them again. */

import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { Guarantee } from '../../src/core/position/guarantee.ts'
import type { Position } from '../../src/core/position/position.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { type HttpDatabase, tokenExchange } from '../../src/http/exchange.ts'
import type { CacheStore } from '../../src/modes/caches/cache-store.ts'
import { type FencedCache, fencedCache } from '../../src/modes/caches/fenced-cache.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import type { SimulatedCluster } from '../simulated/cluster.ts'
import type { ProcessClock } from '../simulated/process-clock.ts'
import { SimulatedDatabase } from '../simulated/simulated-database.ts'
import type { SimulatedNodeSpec } from '../simulated/simulated-node.ts'
import type { AppSession } from './app-session.ts'
import type { FailoverManager } from './failover-manager.ts'
import type { Sleep } from './flaky-stores.ts'
import { countPinOverflows } from './pin-overflows.ts'
import { watchPrimary } from './primary-watch.ts'
import type { RouterPlan } from './schedule.ts'
import { ladderOf, policyOf } from './strategies.ts'

/** A balanced address, which leads to any of several servers. */
export const READERS = 'readers'

export interface Shared {
  readonly cluster: SimulatedCluster
  readonly secret: string
  readonly store: TokenStore | undefined
  readonly cacheStore: CacheStore
  readonly manager: FailoverManager | undefined
  /** The servers that the process should use. */
  readonly members: () => readonly string[]
  readonly sleep: Sleep
  readonly reused: { watchProcess(cluster: Cluster, clock: ProcessClock): void }
  /** Called when a router has changed its primary without a valid reason. */
  readonly misled: (how: string) => void
}

const RESTART_PAUSE_MS = 100
/** The most waiting reads. It is small, so that tests reach it. */
export const MAX_WAITING = 3
/** The most connections to each server. */
export const MAX_CONNECTIONS = 4
const SESSION_CACHE_LIMITS = { maxSessions: 8, maxEntries: 4 }

/** The HTTP layer needs `run`. Here it does nothing special. */
const RUN = { run: <T>(work: () => T) => work() }

/** The server that writes the latest history, with its current life. */
export interface Newest {
  readonly id: string
  readonly timeline: string
  readonly incarnation: string
  /** The latest timeline of the cluster at that time. */
  readonly latestTimeline: number
}

/** The parts of a running process. */
export interface Running {
  readonly db: SimulatedDatabase
  /** One exchange for each guarantee. */
  readonly exchanges: Readonly<Record<Guarantee, ReturnType<typeof tokenExchange<AppSession>>>>
  readonly cache: FencedCache
  /** The incarnations that the process has taken for the primary, in order. */
  readonly primaries: readonly string[]
  readonly pinOverflows: () => number
}

export class RouterProcess {
  readonly id: string
  readonly plan: RouterPlan
  readonly clock: ProcessClock
  readonly #shared: Shared
  running: Running | undefined
  /** The number of changes of the primary. {@link watchPrimary} checks each change. */
  changes = 0
  mostWaiting = 0

  constructor(id: string, plan: RouterPlan, clock: ProcessClock, shared: Shared) {
    this.id = id
    this.plan = plan
    this.clock = clock
    this.#shared = shared
    shared.cluster.place(id, plan.region)
  }

  /** Starts the process. Rejects if no node can be used. */
  async start(): Promise<void> {
    const { cluster, secret, store, cacheStore, members } = this.#shared
    const { strategy, writePolicy, lostWrites, pollIntervalMs, idleAfterMs, region, balanced, readsHistory } = this.plan
    const authority = this.#shared.manager?.authority()
    const db = new SimulatedDatabase(cluster, {
      from: this.id,
      clock: this.clock,
      nodes: [...members().map(id => this.#specOf(id)), ...(balanced ? [{ id: READERS, balanced: true }] : [])],
      secret,
      authority,
      region,
      ...(typeof strategy === 'string' ? { preset: strategy } : { ladder: ladderOf(strategy) }),
      ...(writePolicy && { writePolicy: policyOf(writePolicy) }),
      lostWrites,
      pollIntervalMs,
      ...(idleAfterMs && { idleAfterMs }),
      readsHistory,
      readsLog: Boolean(this.plan.latestByTable),
      ...(this.plan.latestByTable === true && { latestByTable: true }),
      ...(this.plan.isLatest && { guarantee: 'latest' }),
      commitWaitMs: this.plan.commitWaitMs,
      failoverWaitMs: this.plan.failoverWaitMs,
      sessionCache: SESSION_CACHE_LIMITS,
      maxWaiting: MAX_WAITING,
      maxConnections: MAX_CONNECTIONS,
      ...(store && { store }),
      logger: { warn: () => {} },
    })
    const misled = (how: string) => this.#shared.misled(`${this.id}: ${how}`)
    // With commit wait, the start goes on after the first choice, and a server may be promoted meanwhile.
    if (authority === undefined) watchPrimary(db.core.cluster, misled)
    await db.start().catch(async error => {
      await db.close()
      throw error
    })

    authority?.watch(db.core.cluster, misled)
    this.#shared.reused.watchProcess(db.core.cluster, this.clock)
    let { primary } = db.core.cluster
    db.core.cluster.onChange(() => {
      if (db.core.cluster.primary === primary) return
      primary = db.core.cluster.primary
      this.changes++
    })
    const http: HttpDatabase<AppSession> = {
      session: (tokens, options) => Object.assign(db.session(tokens, options), RUN),
    }
    const exchanges = {
      'read-your-writes': tokenExchange(http, { guarantee: 'read-your-writes' }),
      'monotonic-reads': tokenExchange(http, { guarantee: 'monotonic-reads' }),
      'commit-wait': tokenExchange(http, { guarantee: 'commit-wait' }),
      latest: tokenExchange(http, this.plan.isLatest ? {} : { guarantee: 'latest' }),
    }
    this.running = {
      db,
      exchanges,
      cache: fencedCache(cacheStore, { clock: this.clock }),
      primaries: primariesOf(db.core.cluster),
      pinOverflows: countPinOverflows(db.core.executor.context.router),
    }
  }

  /** Starts a new process, which takes over. The old process finishes its running requests. */
  async restart(): Promise<void> {
    const old = this.running
    if (old === undefined) return
    this.running = undefined
    // A process cannot start while no server can be used. So a supervisor starts it again.
    for (;;) {
      try {
        await this.start()
        break
      } catch (error) {
        if (!(error instanceof ConfigurationError)) throw error
        await this.#shared.sleep(RESTART_PAUSE_MS)
      }
    }
    await old.db.close()
    // Servers may have joined or left during the start.
    await this.conform()
  }

  /**
   * The usable replicas, each with its life and history, and those of them that lack `needed`. `undefined` if a pin is not
   * possible. It looks at the process that serves the request. After a restart that may still be the old one.
   */
  replicas({ db }: Running, needed: Position): { readonly who: string; readonly lacking: readonly string[] } | undefined {
    const { primary, timeline, nodes } = db.core.cluster
    const [entry, ...others] = needed.entries
    if (!primary?.usable || entry === undefined || others.length > 0 || entry.lineage !== timeline) return undefined
    // With a region, a pin waits only for the replicas in that region. This check does not support that.
    if (this.plan.region !== undefined) return undefined
    const usable = nodes.filter(({ usable, role, balanced }) => usable && role === 'replica' && !balanced)
    const lacking = usable.filter(node => !node.position.hasApplied(entry.lineage, entry.offset))
    return {
      who: usable.map(({ id, incarnation, position }) => `${id} ${incarnation} ${position.timeline}`).join(),
      lacking: lacking.map(({ id }) => id),
    }
  }

  /** Whether the router sees this server in that history, and a standby that follows it. */
  knows({ id, timeline }: Newest): boolean {
    const there =
      this.running?.db.core.cluster.nodes.filter(node => node.health.reachable && node.position.timeline === timeline) ?? []
    // The id must match too, since another server may write a history with the same number.
    return there.some(node => node.id === id) && there.some(node => node.role === 'replica')
  }

  /** Whether the router considers the server reachable, but has not asked it since `since` on the router's clock. */
  overlooks({ id }: Newest, since: number): boolean {
    const node = this.running?.db.core.cluster.nodes.find(node => node.id === id)
    return node?.health.reachable === true && node.health.observedAt < since
  }

  /** Records the highest number of waiting reads. */
  measure(): void {
    const waiting = this.running?.db.core.executor.context.router.waitingRoom.size ?? 0
    this.mostWaiting = Math.max(this.mostWaiting, waiting)
  }

  /** Statements and waiting reads that should have ended by now. */
  get leftovers(): readonly string[] {
    const nodes = this.running?.db.core.cluster.nodes ?? []
    const waiting = this.running?.db.core.executor.context.router.waitingRoom.size ?? 0
    const held = this.running?.db.core.executor.failover.size ?? 0
    return [
      ...nodes.filter(({ load }) => load.inFlight !== 0).map(({ id, load }) => `${load.inFlight} statements on ${id}`),
      ...(waiting === 0 ? [] : [`${waiting} reads that wait`]),
      ...(held === 0 ? [] : [`${held} requests that wait for a primary`]),
    ]
  }

  /**
   * Adds a server. A process that has restarted meanwhile may know it already: from its start, or through {@link conform}. That is
   * no refusal, which would keep the server out for ever. Nor has a process refused that was closed meanwhile: its successor takes
   * the list of servers by itself.
   */
  async addNode(id: string): Promise<void> {
    const { running } = this
    const isKnown = () => running?.db.core.cluster.nodes.some(node => node.id === id)
    if (isKnown()) return
    await running?.db.addNode(this.#specOf(id)).catch(error => {
      if (this.running === running && !isKnown()) throw error
    })
  }

  async removeNode(id: string): Promise<void> {
    await this.running?.db.removeNode(id)
  }

  /** Makes the process use the right servers again. If it refuses now, a later call repairs that. */
  async conform(): Promise<void> {
    const { running } = this
    const wanted = this.#shared.members()
    const known = running?.db.status().map(({ node }) => node) ?? wanted
    try {
      for (const id of wanted) if (!known.includes(id)) await running?.db.addNode(this.#specOf(id))
      for (const id of known) if (!wanted.includes(id) && id !== READERS) await running?.db.removeNode(id)
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
    }
  }

  #specOf(id: string): SimulatedNodeSpec {
    return { id, region: this.#shared.cluster.server(id).region }
  }

  async stop(): Promise<void> {
    const last = this.running
    this.running = undefined
    await last?.db.close()
  }
}

/** Returns a list that grows with each new primary. */
function primariesOf(cluster: Cluster): readonly string[] {
  const primaries: string[] = []
  const look = () => {
    const { role, incarnation } = cluster.primary ?? {}
    if (role === 'primary' && incarnation !== undefined && incarnation !== primaries.at(-1)) primaries.push(incarnation)
  }
  look()
  cluster.onChange(look)
  return primaries
}
