/**
 * Limits the token cookies that one process adds to a browser that sends many requests at once.
 *
 * A browser takes its cookies when a request is made, even if the request then queues. So no response of a burst can
 * remove the token of another. After {@link MAX_CONCURRENT_TOKENS}, responses bring the *shared token*, which is the
 * same text, and so the same cookie, in all processes for {@link PERIOD_MS}.
 *
 * **Why "uncertain" is not enough.** A read in the middle of the burst settles the shared token and removes it. That
 * removal may arrive after the response of a later write.
 *
 * **What is sound.** The shared token announces late writes until its period is over, and every token that replaces it
 * inherits that time (`late-writes.ts`), also in 0.5.0. It names the timelines too, so a failover reports a possible loss.
 *
 * **Monotonic reads** each bring a token, and an ordinary page sends more than four. So the process remembers their tokens,
 * and a response removes the earlier ones that it includes, although its request has not brought them. It includes an
 * uncertain one only if it announces late writes for another period, which is what makes the shared token sound.
 *
 * **Which tokens are concurrent.** Those whose requests began after that of the cookie `last`. But another host may have
 * stamped `last`, with a clock that is behind. So the database's log serves as a second clock: a token is not concurrent if
 * the browser already has a later position than the one that this token added. Requests that were made with the same
 * cookies never excuse each other, because what one adds is beyond what all have brought. If that host's clock is ahead
 * instead, a whole burst seems older than `last`. So tokens also count if their requests have brought the same `last`.
 *
 * No guarantee depends on recognising the browser. Two browsers that look alike read `latest` for a few seconds, and the
 * cookies of a browser that is not recognised expire (`expired-cookies.ts`).
 */
import { hash } from 'node:crypto'
import { MAX_OFFSET, Position } from '../../core/position/position.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import { allWrites, EMPTY_HISTORY } from '../../modes/sessions/token/history.ts'
import { placeholdersFor } from '../../modes/sessions/token/overflow.ts'
import { isIncluded, readToken, sameAudience } from '../protocol/carrier.ts'
import type { HeaderReader } from '../protocol/headers.ts'
import { TOKEN_COOKIE_SECONDS, type TokenCookies } from './cookies.ts'

/** A token cookie has about 100 bytes, so 16 processes stay below nginx's 8 kB. */
export const MAX_CONCURRENT_TOKENS = 4
/** Counts replaced tokens too, because the browser keeps one whose removal arrives first. */
export const MAX_CONCURRENT_READS = 16
const PERIOD_MS = 5_000
const MAX_BROWSERS = 10_000
const MAX_TIMELINES = 2

export interface Admission {
  /** Whether the response may add a token cookie. */
  readonly isAdmitted: boolean
  /** The tokens of concurrent reads that the response removes. */
  readonly replaces: readonly string[]
}

/** A response that would add a token cookie. */
interface Issue {
  /** When the request began, in milliseconds since 1970. */
  readonly beganAt: number
  readonly token: string
  /** The token adds only a monotonic read. */
  readonly isRead: boolean
}

/** What the browser had received when it made the request. Those tokens are not concurrent with the new one. */
interface Received {
  /** When the request of the last response began. */
  readonly until: number
  readonly tokens: readonly string[]
  readonly lastingTokens: readonly string[]
}

interface Issued extends Issue {
  /** The positions of the token's writes that are beyond those that its request has brought. */
  readonly added: Position
  /** `Received.until` of its request. */
  readonly until: number
  isReplaced: boolean
}

export class Bursts {
  /** For each browser, the last responses that got a token of their own, newest first. */
  readonly #issued = new RecentMap<string, readonly Issued[]>(MAX_BROWSERS)

  /** Decides whether a response may add its token cookie, and counts it if so. */
  admit(browser: string, issue: Issue, received: Received): Admission {
    const expiredAt = issue.beganAt - TOKEN_COOKIE_SECONDS * 1_000
    const issued = this.#issued.get(browser)?.filter(({ beganAt }) => beganAt > expiredAt) ?? []
    const brought = exactWritesOf([...new Set(received.tokens.concat(received.lastingTokens))])
    const concurrent = issued
      .filter(({ beganAt, until }) => beganAt > received.until || until === received.until)
      .filter(({ token, added }) => !received.tokens.includes(token) && !isBeyond(brought, added))

    const remaining = concurrent.filter(each => !each.isReplaced)
    const replaced = remaining.filter(each => issue.isRead && each.isRead && includes(issue.token, each.token))
    const hasRoom = remaining.length - replaced.length < MAX_CONCURRENT_TOKENS && concurrent.length < MAX_CONCURRENT_READS
    if (!hasRoom) return { isAdmitted: false, replaces: [] }

    for (const each of replaced) each.isReplaced = true
    const added = exactWritesOf([issue.token]).entries.filter(({ lineage, offset }) => offset > (brought.offsetIn(lineage) ?? 0n))
    // Tokens that this request has received still count for the requests that were queued before it.
    const newestFirst = [{ ...issue, added: Position.of(added), until: received.until, isReplaced: false }, ...issued].sort(
      (a, b) => b.beganAt - a.beganAt,
    )
    this.#issued.set(browser, newestFirst.slice(0, MAX_CONCURRENT_READS))
    return { isAdmitted: true, replaces: replaced.map(({ token }) => token).filter(token => token !== issue.token) }
  }
}

function includes(token: string, earlier: string): boolean {
  const [stays, old] = [readToken(token)!, readToken(earlier)!]
  const coversDoubt = (stays.history.lateUntil ?? 0) >= Math.max(stays.issuedAt + PERIOD_MS, old.history.lateUntil ?? 0)
  const history = coversDoubt ? { ...old.history, uncertain: false } : old.history
  return sameAudience(old, stays) && isIncluded({ ...old, history }, stays)
}

function writesOf(token: string): Position {
  const content = readToken(token)
  return content === undefined ? Position.zero : allWrites(content.history)
}

/** Whether the token has a write whose position is not known, like the shared token and those that inherit from it. */
export function hasPlaceholder(token: string): boolean {
  return writesOf(token).entries.some(({ offset }) => offset === MAX_OFFSET)
}

function exactWritesOf(tokens: readonly string[]): Position {
  const exact = tokens.map(token => Position.of(writesOf(token).entries.filter(({ offset }) => offset !== MAX_OFFSET)))
  return exact.reduce((all, each) => all.join(each), Position.zero)
}

function isBeyond(position: Position, { entries }: Position): boolean {
  return entries.some(({ lineage, offset }) => offset < (position.offsetIn(lineage) ?? 0n))
}

const ofDatabases = new WeakMap<object, Bursts>()

/** All mounts of one database count together. */
export function burstsOf(db: object): Bursts {
  const bursts = ofDatabases.get(db) ?? new Bursts()
  ofDatabases.set(db, bursts)
  return bursts
}

/** A hash of what distinguishes this browser from others. `undefined`: nothing suggests that the client keeps cookies. */
export function browserOf(request: HeaderReader, { user }: Session, cookies: TokenCookies): string | undefined {
  const all = request.get('Cookie') ?? ''
  const agent = request.get('User-Agent') ?? ''
  if (all === '' && !agent.startsWith('Mozilla/')) return undefined

  // Our own cookies change in the middle of a burst, so they are the last resort.
  const login = cookies.withoutOurs(all) || request.get('Authorization')
  const person = login ? (user ?? login) : `${user} ${all}`
  return hash('sha256', `${person}\n${agent}\n${request.get('X-Forwarded-For')}`, 'base64')
}

/** A token that covers everything that the session's user writes or reads until the present period ends. */
export function sharedToken({ codec, history, user }: Session): string {
  const issuedAt = Math.floor(codec.now() / PERIOD_MS) * PERIOD_MS
  const announced = Math.ceil((history.lateUntil ?? 0) / PERIOD_MS) * PERIOD_MS
  // The second period allows for a host whose clock is ahead.
  const lateUntil = Math.max(issuedAt + 2 * PERIOD_MS, announced)

  const writes = somewhereIn(allWrites(history))
  const reads = somewhereIn(history.reads)
  return codec.encode({ writes, reads, uncertain: true, lateUntil }, { boundTo: user, issuedAt })
}

/**
 * For a redirect in a burst, because the shared token would stand for a write. Only `last` then has the redirect's token, and this
 * constant cookie shows that the browser has evicted nothing (`expired-cookies.ts`).
 */
export function emptyToken({ codec }: Session): string {
  return codec.encode(EMPTY_HISTORY, { issuedAt: 0 })
}

/** Whether {@link emptyToken} is among the `held` tokens in place of `token`. */
export function hasEmptyTokenFor(token: string, held: readonly string[]): boolean {
  return held.some(each => readToken(each)?.issuedAt === 0) && readToken(token)?.isOfRedirect === true
}

function somewhereIn({ entries }: Position): Position {
  const timelines = entries.map(({ lineage }) => lineage)
  return placeholdersFor(timelines, MAX_TIMELINES)
}
