/** Checks once more whether a node may serve a read, when the read has got a connection to it. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Lease } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import { type Fence, opens } from '../routing/fence.ts'
import type { Rung } from '../routing/ladder.ts'
import { usesOnlyPrimary } from '../routing/primary.ts'

/** Whether the node may still serve the read, on this very connection. The node may have changed since the router chose it. */
export function stillServes(cluster: Cluster, node: Node, lease: Lease, rung: Rung, fence: Fence): boolean {
  // A silent primary serves a read on any connection that it would take a write on.
  if (node === cluster.primary && !node.health.reachable)
    return lease.incarnation === node.incarnation && lease.writes === cluster.timeline

  const hasRestarted = !node.balanced && lease.incarnation !== node.incarnation
  if (!node.usable || hasRestarted) return false
  if (node === cluster.primary) return true

  if (usesOnlyPrimary(rung)) return false
  if (!rung.fenced || node.balanced || fence.kind === 'none') return node.role === 'replica'
  return opens(fence, node)
}
