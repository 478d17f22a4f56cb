/** Gives the executor its router, its limits and its ways to notify the operator. */

import type { Cluster } from '../core/cluster/cluster.ts'
import type { Monitor } from '../core/cluster/monitor.ts'
import type { WaitingRoom } from '../core/cluster/waiting-room.ts'
import type { Engine, EngineNode, Lease, NodeSpec } from '../core/engine/engine.ts'
import type { OperatorLog } from '../core/events/operator-log.ts'
import { recurringWarnings } from '../core/events/recurring-warnings.ts'
import { LostWriteDetector } from '../core/execution/lost-write-detector.ts'
import type { Node } from '../core/node/node.ts'
import { describeLongWait } from '../core/notices/long-wait.ts'
import type { Ladder } from '../core/routing/ladder.ts'
import type { WritePolicy } from '../core/seam/write-policy.ts'
import type { Clock } from '../core/time/clock.ts'
import type { Watch } from '../core/topology/watch.ts'
import { Router } from '../core/walk/router.ts'
import { commitWaitParts } from '../modes/commit-wait/commit-wait-parts.ts'
import { explainFullPool } from '../modes/commit-wait/full-pool.ts'
import type { Regions } from '../modes/regions/regions.ts'
import { SessionCaches } from '../modes/session-cache/session-cache.ts'
import type { LostWrites } from '../modes/sessions/notices/lost-writes.ts'
import { commitWaitMsOf, DATABASE_DEFAULTS, type DatabaseConfig } from './database-config.ts'
import { Executor } from './executor.ts'
import type { OffloadReports } from './offload-reports.ts'

/**
 * Reading a server's timeline history may take as long as a login, within these bounds. Then it counts as unknown. Reads wait
 * for it, and the login's limit may be an ORM's acquire timeout of a minute.
 */
const HISTORY_TIMEOUT_MS = { min: 1_000, max: 5_000 }

interface ExecutorParts<S extends NodeSpec, N extends EngineNode<Lease>> {
  readonly engine: Engine<S, N>
  readonly nodes: Map<Node, N>
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  readonly monitor: Monitor
  readonly waitingRoom: WaitingRoom
  readonly watch: Watch
  readonly lostWrites: LostWrites
  readonly reports: OffloadReports
  readonly isRemoteRegion: boolean
  /** As configured, even while the replicas are off. */
  readonly ladder: Ladder
  readonly writePolicy: WritePolicy | undefined
  /** The first values of the fields that the database changes later. */
  readonly routing: { readonly ladder: Ladder; readonly useReplicas: boolean; readonly regions: Regions | undefined }
  readonly writeQuorum: () => number
}

export function createExecutor<L extends Lease, S extends NodeSpec, N extends EngineNode<L>>(
  config: DatabaseConfig,
  parts: ExecutorParts<S, N>,
): Executor<L, N> {
  const { engine, nodes, cluster, clock, log, monitor, waitingRoom, watch, reports, isRemoteRegion } = parts
  const { pollTimeoutMs = DATABASE_DEFAULTS.pollTimeoutMs } = config
  const router = new Router(cluster, waitingRoom, clock)
  const warnOfPool = recurringWarnings(cluster.name, log, 'full-pool')
  router.writeQuorum = parts.writeQuorum
  router.overload.warn = message => log.warn(message)
  cluster.onLongWait = waitedMs => warnOfPool(describeLongWait(waitedMs, executor.commitWait?.isHolding === true))

  const shared = { cluster, clock, ladder: () => executor.context.ladder, log, monitor, waitingRoom, pollTimeoutMs }
  const executor: Executor<L, N> = new Executor({
    engine,
    cluster,
    router,
    monitor,
    nodes,
    lostWriteDetector: new LostWriteDetector(cluster, monitor, historyReader(engine, nodes), clock),
    caches: new SessionCaches(config.sessionCache, clock),
    configuredLadder: parts.ladder,
    guarantee: config.guarantee,
    ...parts.routing,
    writePolicy: parts.writePolicy,
    ...(!isRemoteRegion && commitWaitParts(commitWaitMsOf(config), engine.entries, nodes, shared)),
    onFullPool: error => explainFullPool(error, executor.commitWait, warnOfPool),
    sampledLag: () => reports.dryRun?.sampler,
    lostWrites: config.lostWrites ?? 'reissue',
    // A read in a remote region has the local one to fall back on.
    failoverWaitMs: isRemoteRegion ? 0 : config.failoverWaitMs,
    pollTimeoutMs,
    latestByTable: config.latestByTable,
    onLostWrite: (session, position) => parts.lostWrites.add(session, position),
    floodPerSecond: config.floodPerSecond ?? DATABASE_DEFAULTS.floodPerSecond,
    warn: message => log.warn(message),
    log,
    announceTimeline: timeline => executor.context.regions?.ownLog.begin(timeline),
    watched: () => watch.begin(),
    clock,
  })
  return executor
}

function historyReader<S extends NodeSpec, N extends EngineNode<Lease>>(engine: Engine<S, N>, nodes: ReadonlyMap<Node, N>) {
  return async (node: Node, timelineId: number) => {
    // The node may have been removed while another one was asked.
    const target = nodes.get(node)
    const timeoutMs = Math.min(Math.max(target?.connectTimeoutMs ?? 0, HISTORY_TIMEOUT_MS.min), HISTORY_TIMEOUT_MS.max)
    return target && engine.history?.(target, timelineId, timeoutMs)
  }
}
