/** The option `useReplicas: false`: the primary serves every read, and the outcome says whether a replica could have. */

import type { PrimaryReason } from '../../core/events/primary-reason.ts'
import { isReadPool } from '../../core/fairness/pool-shares.ts'
import { opens } from '../../core/routing/fence.ts'
import { type Ladder, rulesOf } from '../../core/routing/ladder.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { fallsBackToPrimary, primary, usesOnlyPrimary } from '../../core/routing/primary.ts'
import { LATEST_WAIT_MS } from '../../core/routing/wait-allowance.ts'
import type { Router } from '../../core/walk/router.ts'
import type { ReadRequest } from '../../core/walk/walk.ts'

/** See `LagSampler`. */
export interface SampledLag {
  readonly lagMs: number
  drawLatestWaitMs(ownWaitMs: number): number
}

const NO_LAG: SampledLag = Object.freeze({ lagMs: 0, drawLatestWaitMs: () => 0 })

/** The ladder that replaces all others. It keeps the limits of the configured rung `primary()`. */
export function withoutReplicas(configured: Ladder): Ladder {
  return [configured.find(rung => usesOnlyPrimary(rung) && fallsBackToPrimary(rung)) ?? primary()]
}

/**
 * The reason of a read while replicas are off. `request` has the ladder that would apply otherwise. The switch must not load
 * the primary, so no read with `latest` or commit wait waits for a position query: sampled lag stands for their fence.
 */
export function reasonWithoutReplicas(request: ReadRequest, router: Router, commitWaitMs = 0, sampled = NO_LAG): PrimaryReason {
  const { cluster, waitingRoom } = router
  const { fence, guarantee, ladder } = request
  const unfit = cluster.unfitFor(isReadPool(request.share))
  const replicas = cluster.nodes.filter(node => isReadable(node, undefined) && !unfit.has(node))
  if (replicas.length === 0) return 'no-replica'
  if (ladder.every(usesOnlyPrimary)) return 'requested'

  if (fence.isLatest) {
    const ownWaitMs = request.cost?.waitMs ?? 0
    const maxLagMs = guarantee === 'commit-wait' ? commitWaitMs : LATEST_WAIT_MS + ownWaitMs
    // Not by `replay.lagMs`, which includes an open transaction's unflushed WAL. A real read would have that flushed at once.
    if (replicas.every(node => node.servers.behindMs > maxLagMs)) return 'behind'
    if (guarantee === 'commit-wait') return sampled.lagMs > maxLagMs ? 'behind' : 'replicas-off'

    // As for a real read, only the wait beyond its own time uses up the allowance.
    const restMs = Math.max(0, sampled.drawLatestWaitMs(ownWaitMs) - ownWaitMs)
    return router.waits.allowanceOf(request.requester).spend(restMs, router.situation(request).now) ? 'replicas-off' : 'behind'
  }

  // As for a real read. Otherwise a replica would seem to lack each write until its next regular poll.
  if (fence.kind === 'at' && !replicas.some(node => opens(fence, node))) waitingRoom.passedBy(fence)
  const situation = { ...router.situation(request), fallbacksInFlight: 0 }
  const step = ladder.map(rung => rulesOf(rung).step(situation)).find(each => each !== undefined && each.kind !== 'vain')
  if (step?.kind === 'node') return step !== cluster.primary && (!step.balanced || opens(fence, step)) ? 'replicas-off' : 'behind'
  return step?.kind === 'wait' || step?.kind === 'gather' ? 'replicas-off' : 'behind'
}
