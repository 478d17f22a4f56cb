/**
 * Answers the monitor's polls of one server, so that trouble with the monitor's own connection is no outage. The
 * evidence, the best first:
 *
 * 1. An answer on the monitor's connection.
 * 2. An answer on a connection of the application's pool.
 * 3. A sign of life without a position, while all connections of the pool are busy.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { codeOf, isRecoveryConflict } from '../../driver/driver-errors.ts'
import { LateError } from '../../driver/own/dialer.ts'
import { observationOf } from '../../server/position-query.ts'
import type { Connections } from '../application/connections.ts'
import type { Identifier } from '../identify/identifier.ts'
import type { SettingsWatch } from '../identify/settings-watch.ts'
import { type MonitorConnection, MonitorPasswordError } from './monitor-connection.ts'
import { PoolProbe } from './pool-probe.ts'

/** A running server refuses a connection with these: it is full, or does not accept the user. */
const TURNED_AWAY = new Set(['53300', '28000', '28P01', '42501'])
/** While a replica's database, search path or settings differ from the primary's, both are looked at again this often. */
const REVIEW_MS = 5_000

export interface ProberContext {
  readonly node: Node
  readonly cluster: Cluster
  readonly clock: Clock
  readonly monitor: MonitorConnection
  readonly connections: Connections
  readonly identifier: Identifier
  readonly settings: SettingsWatch
  /** How long the pool may take to connect. */
  readonly connectTimeoutMs: number
  /** Whether the pool may get a connection although the monitor gets none: they have different users. */
  readonly hasMonitorUser: boolean
}

export class Prober {
  readonly #context: ProberContext
  readonly #pool: PoolProbe
  #hasRested = true
  #reviewedAt = Number.NEGATIVE_INFINITY

  constructor(context: ProberContext) {
    this.#context = context
    this.#pool = new PoolProbe(context.connections, context.clock, context.connectTimeoutMs)
  }

  /** Closes the monitor's connection until the next `probe`. */
  rest(): void {
    this.#hasRested = true
    this.#context.monitor.rest()
  }

  /** Asks the server for its role, its history and its position. Rejects with the monitor's error. */
  async probe(timeoutMs: number): Promise<Observation> {
    const { clock, monitor, node } = this.#context
    const startedAt = clock.now()
    const deadline = startedAt + timeoutMs
    const connectBy = startedAt + this.#connectMs(timeoutMs)
    this.#hasRested = false
    this.#review()
    try {
      const seen = await monitor.probe(Math.max(deadline, connectBy), connectBy)
      node.health.setLimitation(undefined)
      return seen
    } catch (error) {
      if (error instanceof ConfigurationError) throw error
      const seen = (await this.#probePool(error, deadline)) ?? this.#answeredSince(startedAt) ?? this.#aliveBy(error, startedAt)
      if (seen === undefined) throw error
      // After a late answer or a recovery conflict, the next poll's connection will probably work.
      if (!(error instanceof LateError) && !isRecoveryConflict(error)) {
        node.health.setLimitation(
          `does not let the monitor connect, so its position is queried through the application's pool. Reason: ${(error as Error)?.message}`,
        )
      }
      return seen
    }
  }

  /**
   * How long the monitor waits for a new connection.
   *
   * - With a free connection in the pool: half of the poll's time. The rest is for asking there.
   * - For the primary, at the start or after an idle time: as long as the pool would. Requests wait for this answer,
   *   and would fail without it. And no other server may take the place of a primary that is only slow.
   */
  #connectMs(timeoutMs: number): number {
    const { node, cluster, connections, connectTimeoutMs } = this.#context
    if (connections.idleCount > 0 && connections.pooler === undefined) return timeoutMs / 2
    const isConfigured = node.role === undefined && (node.definesCluster || cluster.nodes.length === 1)
    const isAwaited = this.#hasRested && node.health.unanswered === 0 && (node === cluster.primary || isConfigured)
    return isAwaited ? Math.max(timeoutMs, connectTimeoutMs) : timeoutMs
  }

  /** `undefined`: the pool gave no answer, or would only repeat the monitor's failed attempt. */
  async #probePool(error: unknown, deadline: number): Promise<Observation | undefined> {
    const { clock, connections, hasMonitorUser } = this.#context
    const mayConnect = isTurnedAway(error) && (hasMonitorUser || connections.pool.totalCount > 0)
    if (clock.now() >= deadline || !(mayConnect || connections.idleCount > 0)) return undefined
    const answer = await this.#pool.probe(deadline).catch(() => undefined)
    return answer?.seen
  }

  /**
   * Behind a pooler, the monitor has to wait while all sessions of the pooler are in use. An answer to the application
   * since `sentAt` proves that the server is well.
   */
  #answeredSince(sentAt: number): Observation | undefined {
    const { clock, connections, node } = this.#context
    const answered = connections.pooler?.lastAnswer
    if (answered === undefined || answered.at < sentAt) return undefined
    // The application may have asked long before `sentAt`, when this primary was still a standby.
    if (answered.row.recovering && node.role === 'primary') return undefined
    const seen = observationOf(answered.row, answered.identity, sentAt, clock.now())
    return seen.refusal === undefined ? { ...seen, epoch: undefined, applied: undefined } : seen
  }

  /**
   * A primary that turns the monitor away is running. While the pool has connections to it, it has not restarted
   * either. Statements then wait for their turn, as with a plain pool.
   */
  #aliveBy(error: unknown, sentAt: number): Observation | undefined {
    const { clock, cluster, connections, node } = this.#context
    const { incarnation } = node
    const { refusal } = node.health
    const isBusy = connections.pool.totalCount > 0 && connections.idleCount === 0 && connections.pooler === undefined
    if (!isTurnedAway(error) || !isBusy || node !== cluster.primary || !node.usable) return undefined
    const known = { role: 'primary', system: cluster.system!, incarnation: incarnation!, refusal } as const
    return { ...known, sentAt, receivedAt: clock.now(), epoch: undefined, applied: undefined }
  }

  /**
   * A replica that differs from the primary gets no statements, so no new connection would show that the difference
   * has ended. Or that it never was one: the application may set the search path when it connects. `ALTER ROLE
   * … SET` shows only on a new connection. So the replica's is closed afterwards, unless `SettingsWatch` sees to that.
   */
  #review(): void {
    const { clock, cluster, identifier, node, connectTimeoutMs, settings } = this.#context
    const isPrimary = node === cluster.primary
    const compared = isPrimary ? cluster.nodes : [node]
    const now = clock.now()
    if (now - this.#reviewedAt < REVIEW_MS || !node.health.reachable) return
    if (!compared.some(each => each.health.reachable && cluster.differenceOf(each) !== undefined)) return
    this.#reviewedAt = now
    settings.doubt()
    this.#pool.probe(now + connectTimeoutMs, !isPrimary && !settings.isOn).then(
      ({ row }) => identifier.noteView('application', row),
      () => {},
    )
  }
}

/** Whether the monitor has reached the server, and was not let in. */
function isTurnedAway(error: unknown): boolean {
  return TURNED_AWAY.has(codeOf(error)) || error instanceof MonitorPasswordError
}
