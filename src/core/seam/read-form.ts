/** Decides whether a read also asks the server for its position, and judges that position. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Node } from '../node/node.ts'
import type { Position } from '../position/position.ts'
import { hadApplied, type Observation } from '../position/timeline.ts'
import { entriesOf, type Fence } from '../routing/fence.ts'

/**
 * How a read is sent: alone, or with position queries on the same connection.
 *
 * - `plain`: alone.
 * - `settling`: on the primary, for a session with a write whose position is not known. After the read, the engine queries
 *   the primary's position (`captured`), which includes that write.
 * - `bounded`: for monotonic reads, which never show older data than an earlier read. After the read, the engine queries a
 *   position that includes everything that the read has shown (`bound`).
 * - `checked`: for an address that hides several servers. The engine queries the server's position (`checked`) *before* the
 *   read takes its snapshot, and `bound` after the read. The read and both queries reach the same server. Nothing is
 *   remembered of that server, because the next read may reach another one.
 */
export type ReadForm = 'plain' | 'settling' | 'bounded' | 'checked'

/**
 * The results of a read and of its position queries (see {@link ReadForm}). An unknown position must stay `undefined`, and
 * never be guessed.
 */
export interface ReadAnswer<R> {
  readonly result: R
  readonly captured?: Position | undefined
  readonly bound?: Position | undefined
  readonly checked?: Observation | undefined
}

/** How a read is sent unless its tracker needs a position too. */
export function formOf(fence: Fence, node: Node): ReadForm {
  return node.balanced && fence.kind === 'at' ? 'checked' : 'plain'
}

/**
 * Whether the server had reached the fence before it ran the read. `checked`: its answer on the same connection.
 * Without `cluster`, a GTID set proves nothing.
 */
export function covers(checked: Observation | undefined, fence: Fence, cluster?: Cluster): boolean {
  if (fence.kind !== 'at') return true
  return checked !== undefined && (cluster?.proves(checked, entriesOf(fence)) ?? hadApplied(checked, fence.lineage, fence.offset))
}

/**
 * Whether a monotonic read must run again on another node, because the timeline of its rows is not known.
 *
 * A standby names its timeline only while it has a WAL receiver. Since the last poll it may have followed a rival of this
 * process's primary, and lost it again. The session would note the read in the timeline of that poll, or in none. Then
 * the primary would show older data, and no loss would be reported.
 *
 * **Known limit.** While there is no primary, the standby's last known timeline counts: otherwise every outage would end all
 * monotonic reads at once. It counts in a transaction, too. A split brain can make that timeline wrong. GTIDs name their
 * source UUID, so they need no such guess.
 */
export function isOfUnknownTimeline<R>(form: ReadForm, answer: ReadAnswer<R>, node: Node, cluster: Cluster): boolean {
  if (form !== 'bounded' || answer.bound !== undefined) return false
  return node !== cluster.primary && cluster.writable && cluster.numbering === undefined
}
