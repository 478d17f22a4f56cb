/** Asks one server for its role and position. */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Node } from '../../../core/node/node.ts'
import type { Observation } from '../../../core/position/timeline.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { MysqlNodeSpec } from '../config.ts'
import { isServerError } from '../driver/driver-errors.ts'
import { LOCATE, PLAIN_CHECK, POSITION } from '../server/internal-queries.ts'
import { SYSTEM } from '../server/positions.ts'
import type { Lease } from './application/lease.ts'
import type { Observer } from './identify/observer.ts'
import { withExactStart } from './identify/server-start.ts'
import { type OwnConnections, onLease, useLease } from './own-connections.ts'

const TURNED_AWAY = "does not let the monitor connect, so its position is queried through the application's pool."

export interface ProbedServer {
  readonly spec: MysqlNodeSpec
  readonly node: Node
  readonly own: OwnConnections
  /** The application's connections. */
  readonly totalCount: number
  readonly idleCount: number
}

export interface ProberContext {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly observer: Observer
  /** Takes one of the application's connections. */
  readonly acquire: (signal: AbortSignal) => Promise<Lease>
}

export class Prober {
  readonly #server: ProbedServer
  readonly #context: ProberContext
  #hasRested = true

  constructor(server: ProbedServer, context: ProberContext) {
    this.#server = server
    this.#context = context
  }

  /** If the monitor gets no connection, one of the application's serves. So the monitor's trouble is no outage. */
  async probe(timeoutMs: number): Promise<Observation> {
    const { clock, cluster } = this.#context
    const { node, spec, own } = this.#server
    const sentAt = clock.now()
    // Requests wait for the primary's first answer, and no other server may take the place of one that is only slow.
    const isAwaited = this.#hasRested && (node === cluster.primary || (node.role === undefined && spec.definesCluster))
    const limitMs = isAwaited && this.#server.idleCount === 0 ? Math.max(timeoutMs, spec.connectTimeoutMs) : timeoutMs
    this.#hasRested = false

    let isConnected = false
    const query = (lease: Lease) => {
      isConnected = true
      // The check of a new connection has just asked.
      return lease.checked.seen.sentAt > sentAt ? Promise.resolve(lease.checked.seen) : this.queryPosition(lease)
    }

    try {
      const acquire = (signal: AbortSignal) => own.acquired('monitor', signal)
      const connectMs = this.#server.idleCount > 0 ? limitMs / 2 : limitMs
      const free = own.take('monitor')
      const seen = await (free ? useLease(clock, free, limitMs, query) : onLease(clock, acquire, connectMs, limitMs, query))
      node.health.setLimitation(undefined)
      return seen
    } catch (error) {
      const isTurnedAway = !isConnected && isServerError(error)
      const leftMs = sentAt + timeoutMs - clock.now()
      const mayUsePool = this.#server.idleCount > 0 || spec.monitor !== undefined || (isTurnedAway && this.#server.totalCount > 0)
      if (isConnected || !mayUsePool || leftMs <= 0) throw error
      const isLate = clock.now() - sentAt >= limitMs / 2
      const noted = (seen: Observation) => {
        // A connection that is only slow may be there for the next poll.
        if (!isLate) node.health.setLimitation(`${TURNED_AWAY} Reason: ${(error as Error)?.message}`)
        return seen
      }
      return onLease(clock, this.#context.acquire, leftMs, leftMs, query).then(noted, () => {
        // A server that turns the monitor away is running. With busy connections to it, it has not restarted either.
        if (!isTurnedAway || node !== cluster.primary || this.#server.totalCount === 0 || this.#server.idleCount > 0) throw error
        const known = { role: 'primary', system: SYSTEM, incarnation: node.incarnation!, refusal: node.health.refusal } as const
        return { ...known, sentAt, receivedAt: clock.now(), epoch: undefined, applied: undefined }
      })
    }
  }

  queryPosition(lease: Lease): Promise<Observation> {
    return this.#query(lease, POSITION, 'observe')
  }

  /** See {@link Observer.observeForReads}. */
  queryLatest(lease: Lease): Promise<Observation> {
    return this.#query(lease, lease.incarnation === this.#server.node.incarnation ? LOCATE : POSITION, 'observeForReads')
  }

  async #query({ wire, checked }: Lease, internalQuery: string, method: 'observe' | 'observeForReads'): Promise<Observation> {
    const { clock, cluster, observer } = this.#context
    const query = (sql: string) => wire.query(sql)
    const sentAt = clock.now()
    const [answer] = await query(checked.row.life === undefined ? PLAIN_CHECK : internalQuery)
    const row = await withExactStart(query, internalQuery, answer!, cluster.primary === undefined)
    const seen = await observer[method](query, { life: checked.row.life, ...row }, sentAt)
    return { ...seen, connectedAt: checked.seen.sentAt }
  }

  rest(): void {
    this.#hasRested = true
  }
}
