/** Checks the tokens that a session is given, and combines the positions of the accepted ones. */

import type { TokenRejection } from '../../../core/events/events.ts'
import { publish } from '../../../core/events/events.ts'
import { MAX_OFFSET } from '../../../core/position/position.ts'
import { type OtherUserToken, otherUserFloor, withWritesSeen } from '../floors/other-user-floor.ts'
import { joinRedirects, type Redirect, redirectOf } from '../floors/redirect-floor.ts'
import type { ConsistencyToken, TokenCodec, TokenOptions } from '../token/codec.ts'
import { allWrites, EMPTY_HISTORY, type History, includesHistory, joinHistories } from '../token/history.ts'
import { type TokenContent, TokenRejectedError } from '../token/layout.ts'

const ANY_SIGNED: TokenOptions = Object.freeze({ forAnybody: true, evenFromFuture: true })

type OnRefused = (token: unknown, reason: TokenRejection) => void

export interface AcceptOptions {
  readonly onRefused?: OnRefused
  /** Publishes no event, and does not note that this process has seen a token. */
  readonly isDryRun?: boolean | undefined
  /** The uncertainty of these tokens does not count: see `ClientTokens.allowForExpired`. */
  readonly covered?: readonly ConsistencyToken[] | undefined
  /** Whether a redirect with this issue time happened in this region. If not, its token stays uncertain. Default: all did. */
  readonly isLocal?: ((issuedAt: number) => boolean) | undefined
}

export interface AcceptedTokens {
  /** The positions of the writes and reads that the accepted tokens carry, combined. */
  readonly history: History
  /** When the token with the furthest position was issued, by its host's clock. */
  readonly issuedAt: number | undefined
  /** Reads also need the floor of this redirect. */
  readonly redirect: Redirect | undefined
  /** Reads also need a floor of this time, for the refused tokens of other users: see `other-user-floor.ts`. */
  readonly otherUsersBefore: number | undefined
  readonly accepted: readonly ConsistencyToken[]
  /**
   * Whether at least one accepted token is bound to the session's user. If none is, a known user is new on this device,
   * and may have written on another one before.
   */
  readonly ofUser: boolean
  /**
   * Whether an accepted token is bound to some user, while the session does not know its own user yet. They may be
   * the same user or two different ones.
   */
  readonly ofSomebody: boolean
  /** Whether a valid token was refused because it is bound to another user. */
  readonly hasOtherUsers: boolean
}

/**
 * Accepts or refuses each token, and combines the positions of the accepted ones. A refused token adds none, and an
 * event reports it. While the session's user is not known, every token with a valid signature is accepted, whichever
 * user it is bound to.
 */
export function acceptTokens(
  tokens: unknown,
  user: string | undefined,
  codec: TokenCodec,
  db: string,
  options: AcceptOptions = {},
): AcceptedTokens {
  const { covered, isLocal } = options
  let history = EMPTY_HISTORY
  let issuedAt: number | undefined
  let redirect: Redirect | undefined
  let isBound = false
  let ofOthers: OtherUserToken[] | undefined
  const accepted: ConsistencyToken[] = []

  // A client may send anything, and that must not throw here. So everything that is not a list counts as one token.
  for (const token of Array.isArray(tokens) ? tokens : tokens == null ? [] : [tokens]) {
    const carried = openToken(token, { boundTo: user, forAnybody: user === undefined }, codec, db, options)
    if (carried === 'other-user') {
      ofOthers ??= []
      ofOthers.push({ content: codec.open(token, ANY_SIGNED), seenAt: seenAt(token, codec, options) })
    }
    if (typeof carried === 'string') continue

    const hasFloor = carried.isOfRedirect === true && (isLocal?.(carried.issuedAt) ?? true)
    if (hasFloor) redirect = joinRedirects(redirect, redirectOf(carried.issuedAt, seenAt(token, codec, options)))

    if (!includesHistory(history, carried.history)) issuedAt = carried.issuedAt
    const own = hasFloor || covered?.includes(token) ? withoutUncertainty(carried.history) : carried.history
    history = accepted.length === 0 ? own : joinHistories(history, own)
    accepted.push(token)
    isBound ||= carried.binding !== undefined
  }

  if (ofOthers !== undefined) history = withWritesSeen(ofOthers, history)
  return {
    history,
    issuedAt,
    redirect,
    otherUsersBefore: ofOthers && otherUserFloor(ofOthers, history),
    accepted,
    ofUser: isBound && user !== undefined,
    ofSomebody: isBound && user === undefined,
    hasOtherUsers: ofOthers !== undefined,
  }
}

function seenAt(token: ConsistencyToken, codec: TokenCodec, { isDryRun }: AcceptOptions): number {
  return isDryRun ? codec.seenAt(token) : codec.noteSeen(token)
}

/** A placeholder stays uncertain, because only an exact position can replace it without hiding a lost write. */
function withoutUncertainty(history: History): History {
  const { entries } = allWrites(history).join(history.reads)
  if (entries.some(({ offset }) => offset === MAX_OFFSET)) return history

  const { lateUntil: _, ...rest } = history
  return { ...rest, uncertain: false }
}

/**
 * Checks and decodes a token. For a refused token, publishes an event and returns the reason.
 *
 * A token from the future gets the same event, and counts all the same. Its signature is right, so the clocks of two
 * hosts differ. Without its position, visitors without a login would miss their own writes.
 */
function openToken(
  token: ConsistencyToken,
  options: TokenOptions,
  codec: TokenCodec,
  db: string,
  { onRefused, isDryRun }: AcceptOptions,
): TokenContent | TokenRejection {
  try {
    return codec.open(token, options)
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    if (!isDryRun) publish('tidemark:token-rejected', () => ({ db, reason: error.reason }))
    if (error.reason === 'from-the-future') return openToken(token, { ...options, evenFromFuture: true }, codec, db, { isDryRun })
    onRefused?.(token, error.reason)
    return error.reason
  }
}
