/**
 * Describes a *claim*: a server says that it takes writes, so it may be the primary. Compares two claims.
 * `choose-primary.ts` decides which server is the primary.
 */

import type { Node } from '../node/node.ts'
import { type Observation, type Senders, splitTimeline } from '../position/timeline.ts'

/** The ID (`timelineId`) of a database system's first timeline. Each promotion begins a timeline with a higher ID. */
export const FIRST_TIMELINE_ID = 1

/**
 * A decision that some server is the primary has a number, and the greatest number wins. An operator's decisions are
 * multiples of this constant. Decisions that Tidemark makes by itself lie in between, so they never outbid an
 * operator.
 */
const OPERATORS = 1_000

/**
 * How many times operators had chosen a primary, up to the decision with this number. The decision with the greater
 * count wins.
 */
export function operatorRankOf(decision: number): number {
  return Math.floor(decision / OPERATORS)
}

/**
 * The number for an operator's next decision on which server is the primary. It is greater than `decision`, so the new
 * decision wins.
 */
export function nextOperatorDecision(decision: number): number {
  return (operatorRankOf(decision) + 1) * OPERATORS
}

/** What was known of a node before one of its answers. */
export interface KnownBefore {
  /** When the node had been asked. */
  readonly at: number
  readonly applied: bigint | undefined
  readonly timeline: string | undefined
  readonly incarnation: string | undefined
  readonly role: Node['role']
}

/** What is known of a server that says that it takes writes. All times are on this process's monotonic clock. */
export interface Claim {
  /** The address at which the server answers. */
  node: Node
  /** The timeline ID. With GTIDs: the number that this process gave to the server's promotion (`gtid-claims.ts`). */
  readonly timelineId: number
  /** The timeline that the server writes. With GTIDs: the server's own name, by which replicas follow it. */
  readonly timeline: string
  /** What was known of the node before it was first seen to take writes on `timeline`. */
  readonly before: KnownBefore
  /** When the server first answered that it writes this timeline. */
  readonly since: number
  /** When the server last answered as a standby, before it took writes. `undefined`: it was not seen as a standby. */
  readonly standbyUntil: number | undefined
  /** The newest answer. */
  seen: Observation
  /** The last `Observation.senders`, `startedAt` and `promotedAt`, which only some answers contain. */
  senders: Senders | undefined
  startedAt: number | undefined
  promotedAt: bigint | undefined
  /** When the server gave its first answer after its last restart. Minus infinity: no restart was seen. */
  restartedAt: number
  /** Whether this server is a stray: somebody promoted it although the primary was still working. */
  isStray: boolean
  /** Whether this server is a stray, and the primary's decision must still be raised above this server's. */
  isToOutbid: boolean
  /** The server has refused to store a new number for its timeline, so the timeline keeps the old one. */
  keepsTimelineId: boolean
  /**
   * The number of the newest decision that this server is the primary, even if the server has not stored it yet. If
   * there is no decision, 0.
   */
  decided: number
  /** The number of the newest decision about which server is the primary, as this server itself has stored it. */
  stored: number
}

/**
 * Whether the answer "I am a standby" is late, and describes the server before its promotion.
 *
 * Two connections may ask a server at the same time. The position query that was sent first may be answered last. So the times
 * of sending do not tell which answer is newer. If Tidemark believed the late answer, the next poll would look like a
 * second promotion. Then all writes since the real one would be reported as possibly lost.
 *
 * A position query that was sent after the promotion was known cannot have such an answer. So a real demotion is noticed.
 */
export function isFromBeforePromotion({ role, incarnation, sentAt }: Observation, claim: Claim | undefined): boolean {
  return role === 'replica' && claim?.seen.incarnation === incarnation && sentAt < claim.since
}

/** Whether this server was promoted after `other`: it was still a standby when `other` took writes already. */
export function isPromotedAfter({ node, standbyUntil }: Claim, other: Claim): boolean {
  return node !== other.node && standbyUntil !== undefined && standbyUntil >= other.since
}

/**
 * The server with the newest timeline. Of two with one number, it is the one that is known to have been promoted later. If
 * that is not known, the result has both.
 */
export function lastPromotedOf(claims: readonly Claim[]): readonly Claim[] {
  const newest = claims.filter(({ timelineId }) => claims.every(other => other.timelineId <= timelineId))
  return newest.filter(claim => !newest.some(other => isPromotedAfter(other, claim)))
}

/**
 * Whether `one` should be the primary rather than `other`, because a newer decision says so. Two Tidemark processes
 * may decide at the same time, and give their decisions the same number. Then the server that standbys follow wins,
 * or else the server with the older timeline.
 */
export function outranks(one: Claim, other: Claim, nodes: readonly Node[]): boolean {
  const [decidedOne, decidedOther] = [decisionFor(one, nodes), decisionFor(other, nodes)]
  if (decidedOne !== decidedOther || decidedOne === 0) return decidedOne > decidedOther
  const [isFollowedOne, isFollowedOther] = [isFollowed(one, nodes), isFollowed(other, nodes)]
  return isFollowedOne === isFollowedOther ? one.timelineId < other.timelineId : isFollowedOne
}

/**
 * When Tidemark chooses a primary, it stores a numbered decision on that server. Returns this server's greatest number.
 * Its standbys count, too: they replicate the decisions, and their last answer may be newer than the server's own.
 */
function decisionFor({ decided, timeline, node }: Claim, nodes: readonly Node[]): number {
  const hasNewerDecisions = (other: Node) =>
    other.role === 'replica' && other.position.timeline === timeline && other.position.toldAt > node.position.toldAt
  return Math.max(decided, ...nodes.filter(hasNewerDecisions).map(standby => standby.position.decided))
}

/** A standby that knows of a newer primary. If there is one, writes to this server would be lost. */
export function witnessAgainst(claim: Claim, nodes: readonly Node[]): Node | undefined {
  return nodes.find(each => countsAsEvidence(each) && each.role === 'replica' && provesOutdated(each, claim))
}

/**
 * Whether the standby proves that this server is an outdated primary. No proof counts if an operator has chosen this
 * server, and the standby does not know it yet. Otherwise one of these proofs is enough:
 *
 * - The standby follows a newer timeline than this server writes. Somebody has made it follow another primary.
 * - The standby has a newer decision on who is the primary, copied from the server that it follows. This counts only
 *   if this server was asked after the standby. Otherwise it may have the same decision by now.
 * - The standby does not follow a newer timeline, but has a record of one. That newer timeline may belong to a server
 *   that was promoted by mistake. So the record counts only if there is no decision for this server. A process that
 *   decided for this server knew of that timeline.
 */
function provesOutdated(standby: Node, { node, timelineId, decided }: Claim): boolean {
  if (operatorRankOf(decided) > operatorRankOf(standby.position.decided)) return false
  const followed = standby.position.timeline === undefined ? undefined : splitTimeline(standby.position.timeline)?.timelineId
  if (Math.floor(followed ?? 0) > timelineId) return true
  if (standby.position.decided > decided && node.position.toldAt >= standby.position.toldAt) return true
  return decided === 0 && Math.floor(standby.position.record ?? 0) > timelineId
}

/**
 * The server with a later timeline than `older` that a standby follows, unless the operator has decided against it.
 * A standby tells only the number of its timeline. If two servers write that number, a stray comes last, and so does one
 * of `newStrays`. If that leaves two, the result has both.
 */
export function followedAfter(
  older: Claim,
  live: readonly Claim[],
  nodes: readonly Node[],
  newStrays: readonly Claim[] = [],
): readonly Claim[] {
  const isLater = ({ timelineId, decided }: Claim) =>
    timelineId > older.timelineId && operatorRankOf(decided) >= operatorRankOf(older.decided)
  const followed = live.filter(claim => isLater(claim) && isFollowed(claim, nodes))
  const meant = followed.filter(claim => !claim.isStray && !newStrays.includes(claim))
  const best = meant.length > 0 ? meant : followed
  return best.filter(({ timeline }) => timeline === best[0]!.timeline)
}

export function newestOf<T>(all: readonly T[], numberOf: (one: T) => number): T | undefined {
  return [...all].sort((a, b) => numberOf(b) - numberOf(a))[0]
}

/** Whether to believe what the node tells of decisions on the primary: it must answer, and belong to this cluster. */
export function countsAsEvidence({ health, usable, role }: Node): boolean {
  return health.reachable && (usable || role === 'primary')
}

/** Whether the server answers, and takes writes now. */
export function isLive({ node }: Claim): boolean {
  return node.health.reachable && node.role === 'primary'
}

/**
 * Whether a standby follows this server. A standby that does not answer counts, too: as far as is known, it still follows.
 *
 * With GTIDs, a replica names its source, and no timeline. The source may have been a primary before. So an answer
 * from before its present promotion says nothing about that promotion.
 */
export function isFollowed(claim: Claim, nodes: readonly Node[]): boolean {
  return followersOf(claim, nodes).length > 0
}

/** The standbys for which {@link isFollowed} is true. */
export function followersOf({ timeline, node, before }: Claim, nodes: readonly Node[]): readonly Node[] {
  const isRecent = ({ position, health }: Node) => position.executed === undefined || health.observedAt >= before.at
  return nodes.filter(other => other !== node && other.role === 'replica' && upstreamOf(other) === timeline && isRecent(other))
}

function upstreamOf(node: Node): string | undefined {
  const { executed, timeline } = node.position
  return executed === undefined ? timeline : executed.source
}

/** The standbys that have answered when they were last asked for their position. */
export function standbysOf(nodes: readonly Node[]): readonly Node[] {
  return nodes.filter(({ role, health }) => health.reachable && role === 'replica')
}

/**
 * Whether a primary that has restarted is still the primary, although the servers `promoted` were promoted at about
 * that time. It is if a standby follows it, and if there is neither a decision nor a record of a standby against it.
 * `undefined`: the nodes must first be asked again, since these answers may be older than the promotion.
 */
export function isStillPrimary(own: Claim, promoted: readonly Claim[], nodes: readonly Node[]): boolean | undefined {
  const standbys = standbysOf(nodes)
  if (standbys.length === 0) return false
  const involved = [...standbys, ...promoted.map(({ node }) => node)]
  if (involved.some(({ health }) => promoted.some(({ since }) => health.observedAt < since))) return undefined
  // Unlike `isFollowed`, this counts only standbys that have answered since the promotion.
  const hasFollower = standbys.some(standby => upstreamOf(standby) === own.timeline)
  return hasFollower && promoted.every(({ decided }) => decided <= own.decided) && witnessAgainst(own, nodes) === undefined
}
