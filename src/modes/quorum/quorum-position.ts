/**
 * Decides at which position a server's answer counts towards a quorum, also while the primary is down.
 *
 * **The problem.** A PostgreSQL standby names its timeline only while it has a WAL receiver, so none does once the primary has
 * died. The position from the last poll is not enough, because the standby may have applied acknowledged writes since.
 *
 * **Why the last known timeline cannot be assumed.** A standby changes its timeline without a restart:
 *
 * 1. The primary dies. On timeline 1, standby C is at LSN 900, and A and B are at 500.
 * 2. While this process is idle or cut off, A is promoted and B follows it. A write is acknowledged at LSN 600 of timeline 2.
 * 3. A dies too. B and C answer 600 and 900, without a timeline. C would seem the freshest, although it lacks the write.
 *
 * **What is sound.** Say that the standby was seen on the primary's timeline T in its present incarnation. It only moves to
 * higher timelines, and only to one that includes everything it has replayed. So its LSN belongs to T in two cases:
 *
 * - The LSN has not grown since it was proven. Any record of a later timeline would lie beyond it.
 * - *After* reporting the LSN, the same incarnation has no file of a higher timeline in `pg_wal`. A standby stores a timeline's
 *   history file there before it replays any of its records, whether it streams or restores them, and never removes that file.
 *
 * Otherwise the answer does not count. If a quorum has acknowledged a write on a later timeline, every read quorum includes a
 * server that has applied it, so no quorum forms on T. The proof is remembered, and costs no query while the standby stands still.
 *
 * **GTIDs** name their source, so a promotion shows in the answer. Its commits must take part in the comparison, or C would win
 * here too.
 */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { Node } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import { type Observation, splitTimeline } from '../../core/position/timeline.ts'

/** A server has answered, but does not count. The message completes "no quorum, because". */
export class UnprovenPosition extends Error {}

/** The position of the answer `seen`, which the cluster must have observed. `undefined`: try {@link proveTimeline}. */
export function reportedPosition(node: Node, seen: Observation, cluster: Cluster): Position | undefined {
  if (seen.executed === undefined) return cluster.positionOf(seen)

  // A GTID set has a position only through the cluster's record of the node, which must be of the same incarnation.
  const applied = seen.incarnation === node.incarnation ? cluster.appliedOn(node) : undefined
  return applied?.join(cluster.numbering!.appliedFromOthers(seen.executed))
}

/** The position of an answer that names no timeline. Rejects with {@link UnprovenPosition}. */
export async function proveTimeline(
  node: Node,
  seen: Observation,
  cluster: Cluster,
  server: Pick<EngineNode<Lease>, 'newestTimeline'>,
): Promise<Position> {
  const { timeline } = cluster
  const { applied, incarnation } = seen
  const wasSeenFollowing = node.role === 'replica' && node.incarnation === incarnation && node.position.timeline === timeline
  if (timeline === undefined || applied === undefined || !wasSeenFollowing)
    throw new UnprovenPosition(`this process has not seen ${node.id} replicate from the primary since either was started`)
  if (node.position.hasApplied(timeline, applied)) return Position.at(timeline, applied)

  const newest = await server.newestTimeline?.(incarnation).catch((cause: Error) => {
    throw new UnprovenPosition(`the timeline of ${node.id} could not be read (${cause.message})`, { cause })
  })
  // The server's files do not know that Tidemark has renumbered a timeline, as from 2 to 2.001.
  const followed = Math.floor(splitTimeline(timeline)!.timelineId)
  if (newest !== followed) throw new UnprovenPosition(`${node.id} may have followed a newer primary than this process knows`)

  cluster.standbyAt(node, incarnation, timeline, applied)
  return Position.at(timeline, applied)
}
