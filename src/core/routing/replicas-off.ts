/** The option `useReplicas: false`: the primary serves every read, and the outcome says whether a replica could have. */
import type { PrimaryReason } from '../events/primary-reason.js'
import { LATEST_WAIT_MS } from './fastest.js'
import { opens } from './fence.js'
import type { Ladder } from './ladder.js'
import { isReadable, isTooOld } from './pick-replica.js'
import { primary } from './primary.js'
import type { Router } from './router.js'
import type { ReadRequest } from './walk.js'

/** The ladder that replaces all others. It keeps the limits of the configured rung `primary()`. */
export function withoutReplicas(configured: Ladder): Ladder {
  return [configured.find(({ fallback, pins }) => fallback && !pins) ?? primary()]
}

/**
 * The reason of a read while replicas are off. `request` has the ladder that would apply otherwise. The switch must not load
 * the primary, so `latest` and commit wait send no position query: the replicas' recent lag stands for their fence.
 */
export function reasonWithoutReplicas(request: ReadRequest, router: Router, commitWaitMs = 0, sampledLagMs = 0): PrimaryReason {
  const { cluster, waitingRoom } = router
  const { fence, guarantee, ladder } = request
  const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
  if (replicas.length === 0) return 'no-replica'
  if (ladder.every(({ fallback }) => fallback)) return 'requested'

  const maxLagMs = guarantee === 'commit-wait' ? commitWaitMs : LATEST_WAIT_MS
  if (fence.isLatest && sampledLagMs > maxLagMs) return 'behind'
  if (fence.isLatest) return replicas.some(node => !isTooOld(node, maxLagMs, cluster)) ? 'replicas-off' : 'behind'

  // As for a real read. Otherwise a replica would seem to lack each write until its next regular poll.
  if (fence.kind === 'at' && !replicas.some(node => opens(fence, node))) waitingRoom.passedBy(fence)
  const situation = { ...router.situation(request), fallbacksInFlight: 0 }
  const step = ladder.map(rung => rung.step(situation)).find(each => each !== undefined && each.kind !== 'vain')
  if (step?.kind === 'node') return step !== cluster.primary && (!step.balanced || opens(fence, step)) ? 'replicas-off' : 'behind'
  return step?.kind === 'wait' || step?.kind === 'gather' ? 'replicas-off' : 'behind'
}
