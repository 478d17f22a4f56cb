/**
 * Lets the reads that one client has pipelined share a fence, a connection and a round trip. The first read *leads*: the core
 * routes it as usual. The others *follow* it on its connection, without waiting for its answer.
 *
 * **Why that is sound.**
 *
 * 1. A read follows only if it was queued before the leader's fence was computed. That fence includes every commit that was
 *    acknowledged before the follower began. It is computed for the tables of all these reads.
 * 2. Only reads stand between the leader and a follower, and the leader begins when the client's earlier statements have
 *    been answered. So the fence includes the client's own earlier writes, too.
 * 3. One connection runs the reads in their order, so none sees an older state than the one before it.
 * 4. A follower needs no proof of its own, such as the replica's clock, or a position query beside each read.
 * 5. If a follower's answer does not count, the later ones are dropped with it. They are then routed as if they had never been sent.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Node } from '../../../core/node/node.ts'
import type { SqlClassified } from '../statement/classified.ts'

/** Bounds the reads that are sent in vain when one fails. */
export const MAX_FOLLOWERS = 100

/** Whether a position is all that a replica needs for this read. The engine must also rule out a time among its values. */
export function needsOnlyFence(classified: SqlClassified & { readonly versionCheck?: string | undefined }): boolean {
  const { statement, standby, forced, usesClock, versionCheck } = classified
  const isRouted = standby && !forced && statement.hint === undefined
  return statement.kind === 'read' && isRouted && !usesClock && versionCheck === undefined
}

/** Behind a balanced address, and while the primary holds its commits for standbys, each answer needs a proof of its own. */
export function takesFollowers(node: Node, { primary }: Cluster): boolean {
  return !node.balanced && primary?.servers.holdsCommits !== true
}
