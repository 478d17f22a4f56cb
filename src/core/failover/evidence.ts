/** The input of `choosePrimary`, and the comparisons of a promoted server with the primary in use. */

import type { Node } from '../node/node.ts'
import { type Claim, FIRST_TIMELINE_ID, isPromotedAfter, operatorRankOf } from './claim.ts'
import type { Claims } from './claims.ts'

export interface Evidence {
  readonly nodes: readonly Node[]
  /** The servers that took writes at their last answer. */
  readonly claims: Pick<Claims, 'all' | 'isFirst' | 'newTimelineIdFor'>
  /** The *primary in use*: the server that this process has used until now, even if it does not answer. */
  readonly inUse: Claim | undefined
  /** The choice of an authority or of the operator. */
  readonly appointed: { readonly node: Node; readonly by: 'authority' | 'operator' } | undefined
  /** Whether this process has polled no server for a time, and has not chosen a primary since. */
  readonly hasRested: boolean
}

/** Whether the server was promoted after the primary in use, and is not known to be a stray. */
export function isNewer(claim: Claim, { inUse, claims }: Evidence): boolean {
  if (inUse === undefined || claim.node === inUse.node || claim.isStray) return false
  if (claim.timelineId > inUse.timelineId) return true
  // Two promotions may give their timelines the same number. The first timeline began without a promotion.
  if (claim.timelineId === FIRST_TIMELINE_ID || Math.floor(claim.timelineId) !== Math.floor(inUse.timelineId)) return false
  return !claims.isFirst(claim) || isPromotedAfter(claim, inUse)
}

/** Whether the server is a failover candidate: it takes over if the primary in use falls silent. */
export function isCandidate(claim: Claim, evidence: Evidence): boolean {
  // The server was never seen as a standby, and lacks the stored decision that chose the primary. So it had left the
  // primary's timeline before that decision.
  const hasLeft = claim.standbyUntil === undefined && claim.decided < (evidence.inUse?.decided ?? 0)
  return isNewer(claim, evidence) && !hasLeft
}

/**
 * Whether the server may have been promoted while the primary in use was down. The primary has restarted since this
 * server was last seen as a standby, and no later decision speaks for the primary.
 */
export function isPromotedInDowntime({ standbyUntil, since, decided }: Claim, { inUse }: Evidence): boolean {
  return inUse !== undefined && inUse.restartedAt > (standbyUntil ?? since) && decided >= inUse.decided
}

/** Whether an operator has chosen this server since the primary in use was chosen. */
export function isOperatorsChoice({ decided }: Claim, { inUse }: Evidence): boolean {
  return operatorRankOf(decided) > operatorRankOf(inUse?.decided ?? 0)
}

/** The servers with a later timeline than `chosen`, for which no newer decision speaks. */
export function passedOverBy(chosen: Claim, { claims }: Evidence): readonly Claim[] {
  return claims.all.filter(({ timelineId, decided }) => timelineId > chosen.timelineId && decided <= chosen.decided)
}
