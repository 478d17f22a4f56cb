/** The parts of the core that commit wait depends on. */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Monitor } from '../../core/cluster/monitor.ts'
import type { OperatorLog } from '../../core/events/operator-log.ts'
import type { Ceiling } from '../../core/latest/ceiling.ts'
import type { FencePosition } from '../../core/routing/fence.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Router } from '../../core/walk/router.ts'

export interface CommitWaitContext {
  readonly cluster: Cluster
  readonly router: Pick<Router, 'waitingRoom' | 'requests'>
  readonly monitor: Monitor
  readonly clock: Clock
  readonly log: OperatorLog
  readonly commitWaitMs?: number | undefined
  readonly latestByTable?: boolean | undefined
}

/** Queries the primary's position. `latest/position-queries.ts` implements it. */
export interface PrimaryPositions {
  /** Receives the result of the next query that is sent. */
  readonly upcoming: Ceiling
  readonly queriedAt: number
  readonly isQuerying: boolean
  /** Called when a query is sent. The function that it returns is called with the result. */
  onSend: (() => (position: FencePosition, connection: object | undefined) => void) | undefined
  fetch(): Promise<Ceiling['position']>
}
