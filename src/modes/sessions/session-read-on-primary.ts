/** For a session's read that goes the way of a write: decides whether to ask for the primary's position, and notes the outcome. */

import type { Cluster } from '../../core/cluster/cluster.ts'
import { publish } from '../../core/events/events.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import type { PrimaryReason } from '../../core/events/primary-reason.ts'
import { isCutOffMeanwhile } from '../../core/execution/cut-off-writes.ts'
import type { Node } from '../../core/node/node.ts'
import type { Position } from '../../core/position/position.ts'
import { outcomeOnPrimary, type PrimaryRead } from '../../core/read/read-on-primary.ts'
import { type Fence, isLeftMeanwhile } from '../../core/routing/fence.ts'
import type { ReadNeeds } from '../../core/seam/read-needs.ts'
import { readEventOf, withPrecaution } from '../../core/walk/outcome-of.ts'
import { freshnessOf } from './freshness-of.ts'
import type { Session } from './session/session.ts'

export interface SessionPrimaryRead extends PrimaryRead {
  readonly session: Session
  readonly fence: Fence
  /** Where the primary's WAL was known to end when the fence was computed. */
  readonly walEnd?: bigint | undefined
  /** How often the session had lost track of a write's position when the read was sent. */
  readonly doubts: number
}

/**
 * Whether the primary must be asked for its position after a read. It must if the position of an earlier write is not
 * known, if a write may be lost, or for monotonic reads. A request that may write stays on the primary, so it needs no
 * position of an earlier write.
 *
 * **The primary pool asks only after an in-doubt commit,** and not for a session that merely lacks a token. An API looks up its
 * client's key there, and then calls `identify()`. The session would keep the position as a write, and store it for that user,
 * so every later read would need the primary's newest state.
 *
 * **Why that is sound.** The read itself sees every write. The session stays uncertain, so the next read that a replica could
 * serve asks the primary then (`fences/settle-by-primary.ts`), or uses the token store if the user has become known. The order
 * of a request's reads and the floor of its redirect do not depend on this position.
 */
export function needsPosition({ guarantee, causal }: Session, fence: Fence, needs?: ReadNeeds, reason?: PrimaryReason): boolean {
  if (fence.kind === 'possibly-lost' || guarantee === 'monotonic-reads') return true
  if (reason === 'primary-pool' && !causal.isInDoubt) return false

  return fence.kind === 'primary' && needs?.reason !== 'may-write' && !causal.needsOnlyFloor
}

/**
 * Publishes the outcome of a read that the primary has served. If the session did not know where all its writes are, it
 * takes over the primary's `position`, which includes them.
 */
export function noteSessionRead(read: SessionPrimaryRead, position: Position | undefined, cluster: Cluster): Outcome {
  const { session, needs, node, fence, doubts } = read
  const possiblyLost =
    fence.kind === 'possibly-lost' || isLeftMeanwhile(fence, cluster, node) || isCutOffMeanwhile(fence, read.walEnd, cluster)

  const settlesSession = position !== undefined && (possiblyLost || fence.kind === 'primary')
  if (settlesSession) session.settle(position, doubts, fence.kind === 'possibly-lost' ? fence.position : undefined)

  const own: Outcome = {
    ...outcomeOnPrimary(read),
    ...session.served.takeRegionWait(),
    fallback: fence.lacksAbroad ? 'other-region' : read.fallback,
    guarantee: possiblyLost || fence.lacksAbroad ? 'eventual' : needs.guarantee,
    possiblyLost,
  }
  const outcome = withPrecaution(own, needs.reason)
  session.lastOutcome = outcome
  session.served.degradeTo(freshnessOf(outcome, needs, fence))

  if (!session.quiet && !session.served.isUncounted) publish('tidemark:read', () => readEventOf(cluster.name, outcome))
  return outcome
}

/**
 * Publishes an outcome for a statement of a transaction or a cursor on the primary, when a write of another region has
 * not arrived there. Only reads have an outcome otherwise.
 */
export function noteLackingRead(session: Session, node: Node, cluster: Cluster): void {
  const fence: Fence = { kind: 'none', lacksAbroad: true }
  const needs = session.needsOf()
  noteSessionRead({ session, needs, node, fence, doubts: 0, fallback: undefined, reason: 'transaction' }, undefined, cluster)
}
