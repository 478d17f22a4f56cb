/**
 * Decides when a read of the read pool stops waiting for a silent primary.
 *
 * **The problem.** A stopped primary refuses connections, so a read that it would have served moves on, or gets its fallback.
 * A silent host refuses nothing, and the read waits as a write does. That is right for `db.pool`, which replaces a pool on the
 * primary. But the pool that `db.replica.pool` replaces would have answered.
 *
 * **Why a late poll is not enough.** A primary that stalls, or sits behind a full pooler, misses its polls too. A fallback would
 * then serve stale rows on a cluster that works. So the read waits until the address counts as dead (`execution/slow-address.ts`).
 *
 * **This fails no read.** A read leaves only if a replica will serve it. An author whose write no replica has keeps waiting.
 */

import type { EngineNode, Lease } from '../engine/engine.ts'
import { isLongSilent } from '../execution/slow-address.ts'
import { opens } from '../routing/fence.ts'
import { isReadable } from '../routing/pick-replica.ts'
import { usesOnlyPrimary } from '../routing/primary.ts'
import type { Walk } from '../walk/walk.ts'
import type { ReadingParts, WantedRead } from './read-request.ts'

/** Whether the read now treats the primary as stopped. */
export function leavesSilentPrimary<L extends Lease, N extends EngineNode<L>>(
  { options, needs }: WantedRead,
  { request: { fence, ladder }, excluded, needsPrimary }: Walk,
  { context: { cluster }, failover }: ReadingParts<L, N>,
): boolean {
  const { primary, nodes } = cluster
  if (options.side !== 'replica' || primary === undefined || !failover.isPrimaryDown || !isLongSilent(primary)) return false
  if (ladder.every(usesOnlyPrimary)) return false

  // Both start over with a lower fence once the primary has failed them.
  const lowersFence = needs.fallsBack === true || fence.floor === 'blocks'
  return nodes.some(node => isReadable(node, excluded) && (lowersFence || (!needsPrimary && opens(fence, node))))
}
