/** Asks a server for the end of the log that it writes. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Position } from '../position/position.ts'
import type { Clock } from '../time/clock.ts'
import type { EngineNode, Lease } from './engine.ts'

/** How long to wait for a server's answer to a position query. Milliseconds. */
export const LOCATE_TIMEOUT_MS = 1_000

/**
 * Asks the server behind `lease` where its log ends now. That position includes every write that the server has
 * acknowledged before. Resolves to `undefined` when the server does not tell, or writes another timeline than `timeline`.
 * Releases the lease.
 */
export async function positionOfWriter<L extends Lease>(
  lease: L,
  target: EngineNode<L>,
  { clock, cluster }: { readonly clock: Clock; readonly cluster: Cluster },
  timeline = lease.writes,
): Promise<Position | undefined> {
  const cut = clock.setTimer(() => target.cut(lease), LOCATE_TIMEOUT_MS, { keepAlive: true })
  let position: Position | undefined
  try {
    const located = cluster.positionOf(await target.locate(lease))
    if (timeline !== undefined && located?.offsetIn(timeline) !== undefined) position = located
    return position
  } finally {
    cut.cancel()
    lease.release(position === undefined)
  }
}
