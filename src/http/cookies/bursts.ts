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
 * and a response removes the earlier ones that it includes, although its request has not brought them.
 *
 * No guarantee depends on recognising the browser. Two browsers that look alike read `latest` for a few seconds, and the
 * cookies of a browser that is not recognised expire (`expired-cookies.ts`).
 */
import { hash } from 'node:crypto'
import type { Position } from '../../core/position/position.js'
import type { Session } from '../../core/session/session.js'
import { RecentMap } from '../../core/support/recent-map.js'
import { allWrites } from '../../core/token/history.js'
import { placeholdersFor } from '../../core/token/overflow.js'
import { isIncluded, readToken, sameAudience } from '../protocol/carrier.js'
import type { HeaderReader } from '../protocol/headers.js'
import { TOKEN_COOKIE_SECONDS, type TokenCookies } from './cookies.js'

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
}

export class Bursts {
  /** For each browser, the last responses that got a token of their own, newest first. */
  readonly #issued = new RecentMap<string, readonly (Issue & { isReplaced: boolean })[]>(MAX_BROWSERS)

  /** Decides whether a response may add its token cookie, and counts it if so. */
  admit(browser: string, issue: Issue, received: Received): Admission {
    const expiredAt = issue.beganAt - TOKEN_COOKIE_SECONDS * 1_000
    const issued = this.#issued.get(browser)?.filter(({ beganAt }) => beganAt > expiredAt) ?? []
    const concurrent = issued.filter(({ beganAt, token }) => beganAt > received.until && !received.tokens.includes(token))

    const remaining = concurrent.filter(each => !each.isReplaced)
    const replaced = remaining.filter(each => issue.isRead && each.isRead && includes(issue.token, each.token))
    const hasRoom = remaining.length - replaced.length < MAX_CONCURRENT_TOKENS && concurrent.length < MAX_CONCURRENT_READS
    if (!hasRoom) return { isAdmitted: false, replaces: [] }

    for (const each of replaced) each.isReplaced = true
    // Tokens that this request has received still count for the requests that were queued before it.
    const newestFirst = [{ ...issue, isReplaced: false }, ...issued].sort((a, b) => b.beganAt - a.beganAt)
    this.#issued.set(browser, newestFirst.slice(0, MAX_CONCURRENT_READS))
    return { isAdmitted: true, replaces: replaced.map(({ token }) => token).filter(token => token !== issue.token) }
  }
}

function includes(token: string, earlier: string): boolean {
  const [stays, old] = [readToken(token)!, readToken(earlier)!]
  return sameAudience(old, stays) && isIncluded(old, stays)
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

function somewhereIn({ entries }: Position): Position {
  const timelines = entries.map(({ lineage }) => lineage)
  return placeholdersFor(timelines, MAX_TIMELINES)
}
