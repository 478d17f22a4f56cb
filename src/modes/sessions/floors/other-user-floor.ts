/**
 * Lets a client see its own writes after a change of user, such as a switch of team or an administrator's "view as".
 *
 * **The race.** Ann accepts an invitation while her user is the old team, so the write's token is bound to that team. Her next
 * request acts for the new team. Its stored position, or an older token of it, lets a replica serve that lacks the write.
 *
 * **Why the token's position will not do.** It would count as a write of the new user. Their reads would fail without a primary,
 * and a failover would report somebody else's loss to them.
 *
 * **What is sound.** The token was issued after its writes, so its time sets a floor, as a redirect's does (`redirect-floor.ts`).
 * New tokens need not inherit that floor, because the client keeps the other user's token.
 *
 * **Only writes count.** Monotonic reads issue a token for each page. If that renewed the floor, two tabs would keep each other on
 * the primary. For the same reason, teammates' writes stay out of such a client's tokens (`ClientTokens`).
 */
import { Position } from '../../../core/position/position.ts'
import { allWrites, EMPTY_HISTORY, type History, includesHistory, joinHistories } from '../token/history.ts'
import type { TokenContent } from '../token/layout.ts'
import { issuedBefore } from './redirect-floor.ts'

/** A token with a valid signature that is bound to another user. */
export interface OtherUserToken {
  readonly content: TokenContent
  /** When this process first saw the token, in milliseconds since 1970. */
  readonly seenAt: number
}

/** The time of the floor, in milliseconds since 1970. `undefined`: the user's `own` positions include the tokens' writes. */
export function otherUserFloor(tokens: readonly OtherUserToken[], own: History): number | undefined {
  const times = tokens
    .filter(({ content: { history } }) => history.uncertain || !includesHistory(own, { ...history, reads: Position.zero }))
    .map(({ content, seenAt }) => Math.max(issuedBefore(content.issuedAt, seenAt), content.history.lateUntil ?? 0))
  return times.length === 0 ? undefined : Math.max(...times)
}

/**
 * Adds the other users' writes that the user's own monotonic reads have seen, so that they need no floor. Monotonic reads need
 * these positions anyway. As writes, they also hold for a read with another guarantee.
 */
export function withWritesSeen(tokens: readonly OtherUserToken[], own: History): History {
  if (own.uncertain) return own

  const seen = tokens.map(({ content }) => allWrites(content.history)).filter(writes => own.reads.includes(writes))
  return seen.reduce((history, writes) => joinHistories(history, { ...EMPTY_HISTORY, writes }), own)
}
