/** Defines which nodes must have applied a position before a wait for replication ends. */

import type { Node } from '../node/node.ts'
import type { Cluster } from './cluster.ts'

export interface Target {
  /** Two targets with the same key are the same. */
  readonly key: string
  /**
   * Whether enough nodes have applied `timeline` up to `offset`. Monotonic: if an offset is reached, all
   * smaller offsets are reached, too.
   */
  reached(cluster: Cluster, timeline: string, offset: bigint): boolean
  /** Whether the position of this node matters. Default: that of every node. */
  includes?(node: Node): boolean
}

/** Whether the node has applied a position. False for a node that is not usable, or does not tell its position. */
export function hasPosition(node: Node, cluster: Cluster, timeline: string, offset: bigint): boolean {
  if (!node.usable) return false
  // The primary has everything on the timeline that it writes. The position that is remembered of it is older than that.
  return (node === cluster.primary && cluster.isWritten(timeline)) || node.position.hasApplied(timeline, offset)
}

function oneOf(key: string, accepts: (node: Node, cluster: Cluster) => boolean): Target {
  const reached = (cluster: Cluster, timeline: string, offset: bigint) =>
    cluster.nodes.some(node => node.role === 'replica' && accepts(node, cluster) && hasPosition(node, cluster, timeline, offset))
  return Object.freeze({ key, reached })
}

export const ANY_REPLICA: Target = oneOf('any', () => true)

/** A replica in the router's own region. */
export const NEAR_REPLICA: Target = oneOf('near', (node, cluster) => node.region === cluster.region)

/** Ends a wait when the replica `id` has applied the position. */
export function replicaTarget(id: string): Target {
  return {
    key: `on ${id}`,
    reached: (cluster, timeline, offset) =>
      cluster.nodes.some(node => node.id === id && hasPosition(node, cluster, timeline, offset)),
  }
}
