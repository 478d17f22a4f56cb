/** What a session asks of the server with one read, and what it learns from the answer. */

import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { Node } from '../../../core/node/node.ts'
import { Position } from '../../../core/position/position.ts'
import type { Fence } from '../../../core/routing/fence.ts'
import { formOf, type ReadAnswer, type ReadForm } from '../../../core/seam/read-form.ts'
import type { Session } from '../session/session.ts'

/** Facts about a read, noted when it was sent. The session and the node may have changed when the answer comes. */
export interface SentRead {
  readonly form: ReadForm
  readonly fence: Fence
  readonly doubts: number
  /** The timeline that the node's log belongs to; `undefined` when it is not known. */
  readonly timeline: string | undefined
  /** A position that the read is certain to see: see {@link readFloor}. */
  readonly seesAtLeast: Position | undefined
  readonly staleMs: number | undefined
}

/** Call it just before the read is sent to `node`, since the read may miss later commits. */
export function sentRead(session: Session, node: Node, fence: Fence, cluster: Cluster, now: number): SentRead {
  return {
    form: formFor(session, fence, node, cluster),
    fence,
    doubts: session.causal.doubts,
    timeline: node.position.timeline,
    seesAtLeast: readFloor(node, cluster),
    staleMs: cluster.stalenessMs(node, now),
  }
}

/**
 * Only the primary's position is certain to include all writes of the session. If a rung allows stale reads, another node may
 * serve, and that node may lack some.
 */
function formFor(session: Session, fence: Fence, node: Node, cluster: Cluster): ReadForm {
  const bounds = session.guarantee === 'monotonic-reads'
  if (formOf(fence, node) === 'checked' || (node.balanced && bounds)) return 'checked'
  if (fence.isLatest) return bounds ? 'bounded' : 'plain'

  const lacksPosition = fence.kind === 'primary' && !session.causal.needsOnlyFloor
  if (node === cluster.primary && (lacksPosition || fence.kind === 'possibly-lost')) return 'settling'
  return bounds ? 'bounded' : 'plain'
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
function readFloor(node: Node, cluster: Cluster): Position | undefined {
  if (node === cluster.primary) return Position.zero
  return node.balanced ? undefined : cluster.appliedOn(node)
}
