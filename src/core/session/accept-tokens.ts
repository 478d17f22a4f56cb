/** Checks the tokens that a session is given, and combines the positions of the accepted ones. */
import { publish } from '../events/events.js'
import { MAX_OFFSET } from '../position/position.js'
import type { ConsistencyToken, TokenCodec, TokenOptions } from '../token/codec.js'
import { allWrites, EMPTY_HISTORY, type History, includesHistory, joinHistories } from '../token/history.js'
import { type TokenContent, TokenRejectedError, type TokenRejection } from '../token/layout.js'

type OnRefused = (token: unknown, reason: TokenRejection) => void

export interface AcceptedTokens {
  /** The positions of the writes and reads that the accepted tokens carry, combined. */
  readonly history: History
  /** When the token with the furthest position was issued, by its host's clock. */
  readonly issuedAt: number | undefined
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
}

/**
 * Accepts or refuses each token, and combines the positions of the accepted ones. A refused token is ignored, and an
 * event reports it. While the session's user is not known, every token with a valid signature is accepted, whichever
 * user it is bound to. The uncertainty of the tokens in `covered` does not count: see `Session.allowForExpiredTokens`.
 */
export function acceptTokens(
  tokens: unknown,
  user: string | undefined,
  codec: TokenCodec,
  db: string,
  { onRefused, covered }: { readonly onRefused?: OnRefused; readonly covered?: readonly ConsistencyToken[] | undefined } = {},
): AcceptedTokens {
  let history = EMPTY_HISTORY
  let issuedAt: number | undefined
  let isBound = false
  const accepted: ConsistencyToken[] = []
  // A client may send anything, and that must not throw here. So everything that is not a list counts as one token.
  for (const token of Array.isArray(tokens) ? tokens : tokens == null ? [] : [tokens]) {
    const carried = openToken(token, { boundTo: user, forAnybody: user === undefined }, codec, db, onRefused)
    if (carried === undefined) continue
    if (!includesHistory(history, carried.history)) issuedAt = carried.issuedAt
    const own = covered?.includes(token) ? withoutUncertainty(carried.history) : carried.history
    history = accepted.length === 0 ? own : joinHistories(history, own)
    accepted.push(token)
    isBound ||= carried.binding !== undefined
  }
  return { history, issuedAt, accepted, ofUser: isBound && user !== undefined, ofSomebody: isBound && user === undefined }
}

/** A placeholder stays uncertain, because only an exact position can replace it without hiding a lost write. */
export function withoutUncertainty(history: History): History {
  const { entries } = allWrites(history).join(history.reads)
  if (entries.some(({ offset }) => offset === MAX_OFFSET)) return history

  const { lateUntil: _, ...rest } = history
  return { ...rest, uncertain: false }
}

/**
 * Checks and decodes a token. For a refused token, publishes an event and returns `undefined`.
 *
 * A token from the future gets the same event, and counts all the same. Its signature is right, so the clocks of two
 * hosts differ. Without its position, visitors without a login would miss their own writes.
 */
export function openToken(
  token: ConsistencyToken,
  options: TokenOptions,
  codec: TokenCodec,
  db: string,
  onRefused?: OnRefused,
): TokenContent | undefined {
  try {
    return codec.open(token, options)
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    publish('tidemark:token-rejected', () => ({ db, reason: error.reason }))
    if (error.reason === 'from-the-future') return openToken(token, { ...options, evenFromFuture: true }, codec, db)
    onRefused?.(token, error.reason)
    return undefined
  }
}
