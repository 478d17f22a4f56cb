/**
 * Finds a position for a session that does not know where all its writes are. An example is a user who signs in on a
 * new device. Tidemark asks the primary for its position, which includes all these writes, and gives it to the
 * session.
 *
 * **Why that is safe.** Every write that was acknowledged before the query is in the primary's log when the
 * primary answers. A replica that has reached the answered position shows the write. So a replica may serve the read.
 * An in-doubt commit is settled only by a query that began after it. The session also records which timeline received that
 * COMMIT, so that an older primary cannot settle it.
 *
 * **What it costs.** One position query for all sessions that come together. A session that comes while a query is under
 * way shares the next one (see `Monitor.poll`). If the primary does not answer, the session stays uncertain, and only
 * the primary may serve it.
 */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Monitor } from '../../../core/cluster/monitor.ts'
import type { Position } from '../../../core/position/position.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { Session } from '../session/session.ts'

export interface SettlingContext {
  readonly cluster: Cluster
  readonly monitor: Monitor
  readonly clock: Clock
}

/**
 * Asks the primary for its position, and gives it to the session. Returns `undefined` when there is no primary to ask.
 * Ends within the monitor's time-out; never rejects.
 */
export function settleByPrimary(session: Session, context: SettlingContext): Promise<void> | undefined {
  const { doubts, floors, needsOnlyFloor } = session.causal
  // A floor that is added later may be newer than the answer.
  const { timed } = floors
  return pollPrimary(context, position => {
    if (needsOnlyFloor || timed?.objects !== undefined) timed?.noteAnswer(position)
    if (!needsOnlyFloor) session.settle(position, doubts)
  })
}

/** Polls the primary, and calls `use` with its position if it answers. Returns `undefined` when there is no primary to ask. */
export function pollPrimary(
  { cluster, monitor, clock }: SettlingContext,
  use: (position: Position) => Promise<void> | undefined,
): Promise<void> | undefined {
  const { primary } = cluster
  if (primary?.usable !== true || primary.health.refusal !== undefined) return undefined
  const since = clock.now()
  return monitor.poll(primary).then(() => {
    const isAnswered = primary === cluster.primary && primary.position.locatedAt >= since
    const position = isAnswered ? cluster.polledPosition : undefined
    return position && use(position)
  })
}
