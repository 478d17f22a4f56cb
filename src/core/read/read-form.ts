/** Decides whether a read also asks the server for its position, and records the answers in the session. */

import type { Session } from '../../modes/sessions/session/session.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Node } from '../node/node.ts'
import { Position } from '../position/position.ts'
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

/**
 * Chooses how to send a read. `isPrimary`: whether it goes to the primary. Only the primary's position is certain to
 * include all writes of the session. If a rung allows stale reads, another node may serve, and that node may lack some.
 */
export function formOf(fence: Fence, session: Session | undefined, balanced: boolean, isPrimary: boolean): ReadForm {
  const bounds = session?.guarantee === 'monotonic-reads'
  if (balanced && (fence.kind === 'at' || bounds)) return 'checked'
  if (fence.isLatest) return bounds ? 'bounded' : 'plain'

  const lacksPosition = fence.kind === 'primary' && !session?.causal.needsOnlyFloor
  if (session !== undefined && isPrimary && (lacksPosition || fence.kind === 'possibly-lost')) return 'settling'
  return bounds ? 'bounded' : 'plain'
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
export function isOfUnknownTimeline<R>({ form }: SentRead, answer: ReadAnswer<R>, node: Node, cluster: Cluster): boolean {
  if (form !== 'bounded' || answer.bound !== undefined) return false
  return node !== cluster.primary && cluster.writable && cluster.numbering === undefined
}

/** Facts about a read, noted when it was sent. The session and the node may have changed when the answer comes. */
export interface SentRead {
  readonly form: ReadForm
  readonly fence: Fence
  readonly doubts: number
  /** The timeline that the node's log belongs to; `undefined` when it is not known. */
  readonly timeline: string | undefined
}

/**
 * Updates the session after a read. For monotonic reads, the session remembers a position that includes what the read
 * has shown. If the primary has reported its position, the session knows again where all its writes are.
 */
export function enterRead<R>(session: Session, { form, fence, doubts, timeline }: SentRead, answer: ReadAnswer<R>): void {
  const monotonic = session.guarantee === 'monotonic-reads'
  if (form === 'settling') {
    const { captured } = answer
    if (captured === undefined) return
    session.settle(captured, doubts, fence.kind === 'possibly-lost' ? fence.position : undefined)
    if (monotonic) session.causal.saw(captured)
  } else if (monotonic) {
    // The read's rows have no known upper bound. So only the primary is certain not to show an older state next time.
    if (answer.bound === undefined) session.causal.sawUnbounded(timeline)
    else session.causal.saw(answer.bound)
  }
}

/**
 * If a read is sent to `node` now, it is certain to show every write up to this position. `undefined`: nothing is
 * certain.
 *
 * - On a replica it is the applied position, because a replica makes a commit visible before it reports the commit as
 *   applied.
 * - On the primary it is only zero. There, a commit is in the log before readers can see it: it may still wait for
 *   its flush to disk, or for replicas.
 */
export function readFloor(node: Node, cluster: Cluster): Position | undefined {
  if (node === cluster.primary) return Position.zero
  return node.balanced ? undefined : cluster.appliedOn(node)
}
