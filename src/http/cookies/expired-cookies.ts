/**
 * Lets token cookies expire after a minute without losing a write.
 *
 * **The danger.** Each concurrent response adds a token cookie (`carrier.ts`). nginx refuses a request with 8 kB of
 * cookies, so no response of ours can remove them. `bursts.ts` limits what one process adds, but in a large fleet each
 * process sees only one request of a burst. So every cookie with a unique name must expire soon.
 *
 * **Why the obvious ways fail.** Expiry alone forgets a write that a replica may still lack. The lasting cookie `last` keeps
 * the response that arrives last, which may not know the latest write. And asking the primary after each pause makes an
 * ordinary user depend on it.
 *
 * **What is sound.** This file finds a time before which all writes of expired cookies were acknowledged. Reads then need a
 * position that the primary reported after that time (`modes/sessions/floors/timed-floor.ts`). Time only chooses that position. It
 * never stands for a replica's progress. Two bounds hold, and the earlier one counts:
 *
 * 1. A cookie that has expired was set a minute ago, after its write. A response that removes a cookie sets one that includes
 *    it, for a new minute.
 * 2. Every response with a token overwrites `last`. So all tokens had arrived when `last` did, at most {@link RESPONSE_MS} after
 *    it was sent. This bound stands still, so the floor of a user who wrote yesterday is a day old, and holds in a long outage
 *    and on a replica that lags by hours.
 *
 * No floor is needed while `last` is *recent*: its token includes everything that the browser had when that request was
 * made, and a cookie that arrived since then is too young to have expired.
 *
 * **Where the bounds do not hold:**
 *
 * - *Evicted cookies.* If the cookie of the token in `last` is gone too early, others may be too. The first bound is dropped.
 *   A browser may also evict only the others. So once the request of `last` is {@link TRANSIT_MS} old, the time is never earlier
 *   than its response. Doing so sooner would make every write cost a position query.
 * - *Late writes* happen after their cookie was set, and a concurrent response may overwrite their announcement in `last`. So
 *   the cookie `late-<seconds>` keeps the end of their window, and the time is never earlier than that, or than now. Responses
 *   that overwrite it announce a window of the same length. Only a logout removes it, because a removal could arrive after a
 *   new announcement.
 * - *Other regions.* A position of this primary says nothing about writes elsewhere. So each region notes in a cookie when it
 *   last issued a token. If another one did so after the request of `last`, or shortly before it, the session is uncertain and
 *   asks all regions. The token that results ends this. A user who stays in one region never asks another.
 *
 * **Older releases.** 0.6.0 reads the same `last`, and asks the primary unless it is recent. It then sets `seen`, which the
 * floor makes unnecessary. 0.5.0 reads only the fallback cookie, which makes it ask the primary.
 *
 * **Known limits.** A failover reports a loss only for the tokens that are left. And a lagging replica may serve without one of
 * several concurrent writes in these cases:
 *
 * - A request took longer than {@link TRANSIT_MS}, or a response longer than {@link RESPONSE_MS}, and the replica lags by more
 *   than {@link EXPIRED_MS}.
 * - The browser has evicted that write's cookie, but not the one of the token in `last`. And either the request of `last` is
 *   younger than {@link TRANSIT_MS}, or its response took longer than {@link ARRIVAL_MS}.
 * - A concurrent response of 0.5.0 removed the fallback, and 0.5.0 serves the read.
 */
import type { Session } from '../../modes/sessions/session/session.ts'
import { readToken, sameAudience } from '../protocol/carrier.ts'
import { hasEmptyTokenFor } from './bursts.ts'
import { TOKEN_COOKIE_SECONDS } from './cookies.ts'
import { fallbackCookie, type Last, type LastingCookies } from './lasting-cookies.ts'
import { TRANSIT_MS } from './stamps.ts'

/** A cookie that has expired is at least this old. The margin allows for a clock that is adjusted. */
const EXPIRED_MS = TOKEN_COOKIE_SECONDS * 1_000 - 15_000
/**
 * The longest time from the middleware to the browser, plus the difference of the hosts' clocks. A buffering proxy may hold a
 * response's headers until its body ends, so this is well above the usual timeouts of proxies.
 */
const RESPONSE_MS = 300_000
/** The same for an ordinary response. */
const ARRIVAL_MS = 5_000

export interface BrowserState {
  readonly lasting: LastingCookies
  /** The tokens of the browser's token cookies. */
  readonly held: readonly string[]
  /** When the request began, in milliseconds since 1970. */
  readonly now: number
}

/** Makes the session's reads see the writes whose cookies may have expired. */
export function allowForExpiredCookies(session: Session, browser: BrowserState): void {
  if (session.clientTokens.accepted.length === 0) return

  const lasts = browser.lasting.lastsOf(session)
  const lapsed = lasts.filter(last => !isComplete(last, session, browser))
  const bounds = lapsed.map(last => expiredBefore(last, browser)).concat(lateWindows(lasts, browser))
  if (bounds.length === 0) return

  const covered = lapsed.filter(last => isOldUncertainty(last, browser)).map(({ token }) => token)
  session.clientTokens.allowForExpired(Math.max(...bounds), covered)

  // The fallback token makes the session uncertain.
  const mayLackRemote = lapsed.some(last => mayLackRemoteWrites(last, session, browser))
  if (mayLackRemote) session.clientTokens.merge(fallbackCookie(session.codec).value)
}

/** Whether `last` and the token cookies together include all writes of the session's user. */
function isComplete(last: Last, session: Session, browser: BrowserState): boolean {
  const isRecent = !last.isPartial && browser.now - last.beganAt < TRANSIT_MS && isHeld(last, browser)
  return isRecent && isOnlyUser(last.token, session)
}

/** A token says nothing about the expired tokens of another user of the browser. */
function isOnlyUser(token: string, session: Session): boolean {
  const { accepted } = session.clientTokens
  if (!accepted.includes(token)) return false
  return accepted.every(other => other === token || sameAudience(readToken(other)!, readToken(token)!))
}

function isHeld({ token }: Last, { held, lasting }: BrowserState): boolean {
  return (held.includes(token) || hasEmptyTokenFor(token, held)) && !lasting.isOverflowing
}

/** A time before which the writes of all missing cookies were acknowledged. */
function expiredBefore(last: Last, browser: BrowserState): number {
  const arrivedAt = (last.answeredAt ?? Number.POSITIVE_INFINITY) + RESPONSE_MS
  const lateUntil = readToken(last.token)?.history.lateUntil ?? 0
  return Math.min(boundByLifetime(last, browser), Math.max(arrivedAt, lateUntil))
}

/** The first bound, moved ahead for cookies that may have been evicted. */
function boundByLifetime(last: Last, browser: BrowserState): number {
  const { beganAt, answeredAt = beganAt } = last
  const expiredAt = browser.now - EXPIRED_MS
  if (!isHeld(last, browser) && answeredAt > expiredAt) return browser.now

  const isYoung = browser.now - beganAt < TRANSIT_MS
  return isYoung ? expiredAt : Math.max(expiredAt, answeredAt + ARRIVAL_MS)
}

/** The ends of the announced windows, unless the token in `last` includes their writes. */
function lateWindows(lasts: readonly Last[], { lasting }: BrowserState): readonly number[] {
  const isIncluded = (end: number) =>
    lasts.length > 0 &&
    lasts.every(({ beganAt, answeredAt, isPartial }) => answeredAt !== undefined && !isPartial && end < beganAt)
  return lasting.lateWindows.filter(end => !isIncluded(end))
}

/** Whether the token is uncertain, and its window is long over. That proves nothing, because a stream may outlast its window. */
function isOldUncertainty(last: Last, { held, now }: BrowserState): boolean {
  const content = readToken(last.token)
  if (content === undefined || !content.history.uncertain || held.includes(last.token)) return false
  return Math.max(content.issuedAt, content.history.lateUntil ?? 0) <= now - EXPIRED_MS
}

/** 0.6.0 does not note its region, so its token may come from any. */
function mayLackRemoteWrites({ beganAt, answeredAt }: Last, { region }: Session, { lasting }: BrowserState): boolean {
  if (region === undefined) return false
  return answeredAt === undefined || lasting.issuedOutside(region) + TRANSIT_MS > beganAt
}
