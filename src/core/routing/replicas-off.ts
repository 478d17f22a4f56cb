/** The option `useReplicas: false`: the primary serves every read, and the outcome says whether a replica could have. */
import type { Cluster } from '../cluster/cluster.js'
import type { PrimaryReason } from '../events/primary-reason.js'
import type { Node } from '../node/node.js'
import { LATEST_WAIT_MS } from './fastest.js'
import { opens } from './fence.js'
import type { Ladder } from './ladder.js'
import { isReadable, isTooOld } from './pick-replica.js'
import { primary } from './primary.js'
import type { ReadRequest } from './walk.js'

/** The ladder that replaces all others. It keeps the limits of the configured rung `primary()`. */
export function withoutReplicas(configured: Ladder): Ladder {
  return [configured.find(({ fallback, pins }) => fallback && !pins) ?? primary()]
}

/**
 * The reason of a read while replicas are off. The switch must not load the primary, so no position query is sent. Without
 * a token, the replicas' recent lag stands for the fence.
 */
export function reasonWithoutReplicas({ fence, guarantee }: ReadRequest, cluster: Cluster, commitWaitMs = 0): PrimaryReason {
  const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
  const maxLagMs = guarantee === 'commit-wait' ? commitWaitMs : LATEST_WAIT_MS
  const couldServe = (node: Node) => (fence.isLatest ? !isTooOld(node, maxLagMs, cluster) : opens(fence, node))
  if (replicas.length === 0) return 'no-replica'
  return replicas.some(couldServe) ? 'replicas-off' : 'behind'
}
