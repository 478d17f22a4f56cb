/**
 * Lets the redirect of a request that may write pass on what that request has read.
 *
 * **The race.** A user clicks "Order" twice, so the browser drops the first response and its token. The second POST finds the
 * order on the primary, writes nothing, and redirects to it. A lagging replica then serves a 404.
 *
 * **Why the token has no position for it.** Headers are sent synchronously, so every read of every POST would have to query a
 * position in advance. Instead, the token makes its reader uncertain, and the next read queries the primary's position.
 *
 * **Why an ordinary uncertain token will not do.** It stands for a write, so reads fail without a primary. This one is marked as
 * a precaution, which a floor replaces during an outage (`core/session/expired-writes.ts`). Older releases do not know the
 * mark, and take the token for uncertain.
 */
import type { Session } from '../../core/session/session.js'
import type { ConsistencyToken } from '../../core/token/codec.js'

const REDIRECTS: ReadonlySet<number> = new Set([301, 302, 303, 307, 308])
const ALREADY_CHECKED = Object.freeze({ forAnybody: true, evenFromFuture: true })

export function isRedirect(status: number): boolean {
  return REDIRECTS.has(status)
}

/** Whether a redirect needs {@link redirectToken}, because the session's positions may lack a row that its request has read. */
export function needsRedirectToken({ needs }: Session, hasWritten: boolean): boolean {
  // A write's position covers all commits before it. Otherwise every form that reloads its row would need the primary.
  if (hasWritten) return false
  return needs.request?.hasReadAhead === true && needs.nextRequestUsesTokens
}

/** The session's token, which also makes the next read see everything that the primary has by then. */
export function redirectToken(session: Session): ConsistencyToken {
  const { causal, codec, user } = session
  const own = codec.decode(session.clientToken(), ALREADY_CHECKED)

  // Credentials without a token are a precaution too, and fail no read during an outage.
  const lacksOnlyToken = user === undefined && causal.doubts === 0 && !causal.isInDoubt && causal.openTransactions === 0
  return codec.encode(lacksOnlyToken ? { ...own, uncertain: false } : own, { boundTo: user, isPrecaution: true })
}

/** Keeps the tokens of redirects from failing a read. Call this before the session is used. */
export function allowForRedirectTokens(session: Session): void {
  if (!session.history.uncertain) return

  const opened = session.accepted.map(token => ({ token, ...session.codec.open(token, ALREADY_CHECKED) }))
  const uncertain = opened.filter(({ history }) => history.uncertain)
  for (const { token, isPrecaution, issuedAt } of uncertain) {
    if (isPrecaution) session.allowForExpiredTokens(issuedAt, [token])
  }

  // The outage may be noticed only by this session's position query (`core/execution/floors.ts`).
  session.causal.hasOnlyPrecautions = uncertain.length > 0 && uncertain.every(({ isPrecaution }) => isPrecaution)
}
