/** Describes the state of one node for the application. */

import type { Cluster } from '../core/cluster/cluster.ts'
import { clockSkewOf } from '../core/node/clock-skew.ts'
import type { Node } from '../core/node/node.ts'
import { type Role, splitTimeline } from '../core/position/timeline.ts'
import type { OutOfSync } from '../modes/commit-wait/out-of-sync.ts'
import type { RegionLag } from '../modes/regions/region-lag.ts'

/** What this process knows of one node. */
export interface NodeStatus {
  readonly node: string
  readonly role: Role | undefined
  readonly usable: boolean
  /** Why the server is unusable. */
  readonly problem: string | undefined
  readonly region: string | undefined
  /** Whether the address leads to several servers, as a load balancer's does. Its position is then unknown. */
  readonly balanced: boolean
  /** The node's timeline ID. Each promotion begins a timeline with a higher ID. */
  readonly epoch: number | undefined
  readonly applied: bigint | undefined
  /** How far the server is behind the primary's latest known position: in bytes on PostgreSQL, and in commits on MySQL. */
  readonly behind: number | undefined
  /** An upper bound on the server's replication lag, in milliseconds. */
  readonly stalenessMs: number | undefined
  /**
   * Set if the replica is missing a write that is over 30 seconds old (or the ladder's `maxLagMs`), or stopped at an unknown
   * time.
   */
  readonly isStuck?: true
  /**
   * Set if a replica's clock certainly differs from the primary's: by at least so many milliseconds. Negative: it is behind. See
   * docs/reference/environments.md#clocks.
   */
  readonly clockSkewMs?: number
  /** With commit wait: why this replica is out of sync. */
  readonly outOfSync?: OutOfSync | undefined
  /**
   * With `regions`, while `db.canary()` runs: the replication lag from each other region. It is set on the primary, or on the
   * first server if no primary is known.
   */
  readonly regionLag?: readonly RegionLag[]
  readonly inFlight: number
  /** The moving average of the server's response time to position queries, in milliseconds. */
  readonly latencyMs: number | undefined
  /**
   * The age of this status in milliseconds. It is 0 while requests are running, and grows while the process is idle and does
   * not poll.
   */
  readonly ageMs: number
}

/** Describes the state of a node at the time `now`. */
export function statusOf(node: Node, cluster: Cluster, now: number, ageMs: number): NodeStatus {
  const newest = cluster.log.newest
  const comparable = node.position.applied !== undefined && node.position.timeline === cluster.timeline && newest !== undefined
  const missing =
    node.role === 'replica' && node.usable
      ? node.position.executed && cluster.numbering?.missingOn(node.position.executed)
      : undefined
  const skewMs = node.role === 'replica' && cluster.primary ? Math.trunc(clockSkewOf(node, cluster.primary, now)) : 0
  return {
    node: node.id,
    role: node.role,
    usable: node.usable,
    problem: node.problem?.reason,
    region: node.region,
    balanced: node.balanced,
    epoch: node.position.timeline === undefined ? undefined : splitTimeline(node.position.timeline)?.timelineId,
    applied: node.position.applied,
    behind: missing ?? (comparable ? Math.max(0, Number(newest - node.position.applied!)) : undefined),
    stalenessMs: cluster.stalenessMs(node, now),
    ...(node.servers.behindMs > cluster.lagLimits.stuckMs && { isStuck: true as const }),
    ...(skewMs !== 0 && { clockSkewMs: skewMs }),
    inFlight: node.load.inFlight,
    latencyMs: Number.isFinite(node.health.latencyMs) ? node.health.latencyMs : undefined,
    ageMs,
  }
}
