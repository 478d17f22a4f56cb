/** Describes the state of one node for the application. */

import type { Cluster } from '../cluster/cluster.js'
import type { OutOfSync } from '../commit-wait/out-of-sync.js'
import type { Node } from '../node/node.js'
import { parseLineage, type Role } from '../position/lineage.js'

/** What this process knows of one node. */
export interface NodeStatus {
  readonly node: string
  readonly role: Role | undefined
  readonly usable: boolean
  /** Why it is not usable. */
  readonly problem: string | undefined
  readonly region: string | undefined
  /** Whether the node's address leads to several servers, as a load balancer's does. Then its position is not known. */
  readonly balanced: boolean
  /** The number of the node's history (PostgreSQL: the timeline). Each promotion begins one with a higher number. */
  readonly epoch: number | undefined
  readonly applied: bigint | undefined
  /** How much log the node lacks, compared with the primary's newest known position. PostgreSQL: bytes. MySQL: commits. */
  readonly behind: number | undefined
  /** How old the node's data are at most, compared with the primary's. Milliseconds. */
  readonly stalenessMs: number | undefined
  /** Set if the replica lacks a write from over 30 s ago (or the ladder's `maxLagMs`), or has stopped at an unknown time. */
  readonly isStuck?: true
  /** With commit wait: why this replica is out of sync. */
  readonly outOfSync?: OutOfSync | undefined
  readonly inFlight: number
  /** How long the node takes to answer a poll: a moving average. */
  readonly latencyMs: number | undefined
  /** The age of this status in milliseconds: 0 while requests run. An idle process asks no server until the next request. */
  readonly ageMs: number
}

/** Describes the state of a node at the time `now`. */
export function statusOf(node: Node, cluster: Cluster, now: number, ageMs: number): NodeStatus {
  const newest = cluster.log.newest
  const comparable = node.applied !== undefined && node.lineage === cluster.lineage && newest !== undefined
  const missing =
    node.role === 'replica' && node.usable ? node.executed && cluster.numbering?.missingOn(node.executed) : undefined
  return {
    node: node.id,
    role: node.role,
    usable: node.usable,
    problem: node.problem?.reason,
    region: node.region,
    balanced: node.balanced,
    epoch: node.lineage === undefined ? undefined : parseLineage(node.lineage)?.epoch,
    applied: node.applied,
    behind: missing ?? (comparable ? Math.max(0, Number(newest - node.applied!)) : undefined),
    stalenessMs: cluster.stalenessMs(node, now),
    ...(node.servers.behindMs > cluster.lagLimits.stuckMs && { isStuck: true as const }),
    inFlight: node.inFlight,
    latencyMs: Number.isFinite(node.latencyMs) ? node.latencyMs : undefined,
    ageMs,
  }
}
