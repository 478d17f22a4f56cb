/**
 * After a commit, makes the caller wait until the write policy is met: for example, until a replica has applied the
 * write. No connection is held meanwhile. Tidemark counts the replicas itself, also with `remoteApply`: the server may count
 * standbys that are not in the list of nodes.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Monitor } from '../../core/cluster/monitor.ts'
import { publish } from '../../core/events/events.ts'
import type { Position } from '../../core/position/position.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Router } from '../../core/walk/router.ts'
import type { LastWrite } from '../sessions/state/last-write.ts'
import { NotAppliedError, termsOf } from '../strategies/policy-terms.ts'

export interface AcknowledgementContext {
  readonly cluster: Cluster
  readonly router: Pick<Router, 'waitingRoom'>
  readonly monitor: Monitor
  readonly clock: Clock
}

/**
 * Waits until the write policy is met, or its time limit is over. Never rejects: after a timeout,
 * {@link throwUnreached} decides whether to throw an error. An aborted signal ends the wait; the write stays
 * committed.
 */
export async function acknowledge(
  policy: WritePolicy,
  position: Position | undefined,
  { cluster, router, monitor, clock }: AcknowledgementContext,
  signal: AbortSignal | undefined,
): Promise<LastWrite> {
  const entries = position?.entries ?? []
  const write = { position: position?.toString(), policy: policy.name }
  if (entries.length === 0) return { ...write, acknowledged: false, waitedMs: 0 }

  const startedAt = clock.now()
  let reached = entries.every(({ lineage, offset }) => termsOf(policy).target.reached(cluster, lineage, offset))
  if (!reached) {
    monitor.nudge()
    const waited = router.waitingRoom.waitForAll(entries, policy.timeoutMs, signal, termsOf(policy).target)
    reached = (await waited.catch(() => 'timed-out')) === 'caught-up'
  }

  const waitedMs = clock.now() - startedAt
  publish('tidemark:acknowledged', () => ({ db: cluster.name, policy: policy.name, reached, waitedMs }))
  return { ...write, acknowledged: reached, waitedMs }
}

/** Whether the write policy was not met in time, and its `onTimeout` asks for an error. */
export function isReportedAsFailed(policy: WritePolicy, write: LastWrite): boolean {
  return !write.acknowledged && policy.onTimeout !== 'return'
}

/** Throws {@link NotAppliedError} if the write {@link isReportedAsFailed}. */
export function throwUnreached(policy: WritePolicy, write: LastWrite): void {
  if (!isReportedAsFailed(policy, write)) return
  throw new NotAppliedError(policy.name, write.position ?? 'an unknown position', write.waitedMs)
}
