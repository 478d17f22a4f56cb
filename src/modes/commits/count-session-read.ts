import type { Cluster } from '../../core/cluster/cluster.ts'
import { publish } from '../../core/events/events.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import type { TransactionReads } from '../../core/transaction/transaction-reads.ts'
import type { Step } from '../../core/transaction/transaction-steps.ts'
import { fenceOf } from '../sessions/fences/fence-of.ts'
import type { Session } from '../sessions/session/session.ts'
import { noteSessionRead } from '../sessions/session-read-on-primary.ts'

/** Counts a session's read on a kept connection, and tells the session its outcome. */
export function countSessionRead(session: Session, step: Step, reads: TransactionReads, cluster: Cluster): Outcome {
  const routed = reads.outcome
  // The session may have learned of a write in another region since the transaction began.
  const isOutdated = routed?.reason !== undefined && routed.guarantee !== 'eventual' && session.causal.lacksAbroad
  if (routed === undefined || isOutdated) {
    const needs = session.needsOf({ guarantee: step.guarantee })
    const fence = knownFenceOf(session, cluster)
    return noteSessionRead({ ...reads.primaryReadOf(step), session, fence, doubts: 0, needs }, undefined, cluster)
  }

  const outcome = reads.nextOutcome(routed)
  session.lastOutcome = outcome
  if (!session.quiet) publish('tidemark:read', () => ({ db: cluster.name, ...outcome }))
  return outcome
}

/**
 * The servers are not asked what a failover has kept, since the transaction may hold locks. So a write whose fate is
 * not known counts as possibly lost. The session keeps its position, and its next read outside a transaction settles it.
 */
function knownFenceOf({ causal, guarantee }: Session, cluster: Cluster): Fence {
  const own = fenceOf(causal.here, guarantee, cluster)
  if (own.kind === 'possibly-lost') return own
  return causal.lacksAbroad ? { kind: 'none', lacksAbroad: true } : NO_FENCE
}
