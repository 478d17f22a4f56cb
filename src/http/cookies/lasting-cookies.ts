/**
 * Lets token cookies expire after a minute without losing a write.
 *
 * **The danger.** Each concurrent response adds a token cookie (`carrier.ts`). nginx refuses a request with 8 kB of
 * cookies, so no response of ours can remove them. `bursts.ts` limits what one process adds, but in a large fleet each
 * process sees only one request of a burst. So every cookie with a unique name must expire soon.
 *
 * **Why the obvious ways fail.** Expiry alone forgets a write that a replica may still lack. One lasting cookie with a
 * fixed name keeps the response that arrives last, which may not know the latest write.
 *
 * **What is sound.** Three cookies last, and their names are fixed for each secret:
 *
 * - `last` comes with every token cookie. It has a copy of the token, and a unique stamp with the time of the request.
 * - `seen` comes from a later request, and repeats the stamp that this request brought. The request also brought every
 *   token that had arrived before that stamp, so the token in `seen` includes them all, or is uncertain.
 * - The fallback is a constant uncertain token. It counts only without the other two, which 0.5.0 cannot read.
 *
 * A request is then in one of three states:
 *
 * 1. *Confirmed:* the stamps match. No token has arrived since, because it would have changed `last`. A late response
 *    can overwrite either cookie, but that only breaks the match.
 * 2. *Recent:* the stamp is younger than {@link RECENT_MS}. A token that `last` does not include arrived after that
 *    request was made, so its cookie is still there.
 * 3. *Lapsed:* a token may have expired. The session is uncertain, and the primary's position goes into `seen`.
 *
 * Time only says whether a cookie can have expired. It never stands for a replica's progress.
 *
 * **Known limits.** A lapsed session reports a loss in a failover only for the tokens that are left. And a replica that
 * lags by more than a minute may serve without an expired token in these cases:
 *
 * - A concurrent request took over 30 seconds from the browser to the middleware, including the hosts' clock difference.
 * - A concurrent response of 0.5.0 removed the fallback, and 0.5.0 serves the read.
 * - Another user used the same browser in the minute after concurrent writes.
 */
import { randomUUID } from 'node:crypto'
import type { Session } from '../../core/session/session.js'
import type { TokenCodec } from '../../core/token/codec.js'
import { UNCERTAIN_HISTORY } from '../../core/token/history.js'
import { readToken, TOKEN_PATTERN, tokenName } from '../protocol/carrier.js'
import { type Cookie, TOKEN_COOKIE_SECONDS } from './cookies.js'

const RECENT_MS = (TOKEN_COOKIE_SECONDS * 1_000) / 2
/** How many other databases or retired secrets may keep lasting cookies under our cookie name. */
const MAX_OTHER_KEYS = 3
/** A client may send any number of cookies, and each token costs a signature check. */
const MAX_COOKIES = 32

const STAMPED_NAME = /^(last|seen)-([\w-]{5})$/
const STAMPED_VALUE = new RegExp(String.raw`^([\w-]{1,100})\.(${TOKEN_PATTERN})$`)
/** An uncertain token without a user, issued at time 0. */
const FALLBACK = /^AQ[E-H][\w-]{5}A{8}[\w-]{1,40}$/

/**
 * The middlewares for Django and Rails cannot sign, so they use words that make the proxy's session uncertain. The second
 * replaces a token cookie in a burst. Only expiry removes it, and until then no request counts as recent.
 */
const UNSIGNED_FALLBACK = 'unknown-fallback'
const UNSIGNED_OVERFLOW = 'unknown-overflow'

interface Stamped {
  readonly stamp: string
  readonly token: string
}

/** The lasting cookies of one secret. A browser sends a name twice after `cookie.domain` or `cookie.path` has changed. */
class Group {
  readonly key: string
  readonly last: Stamped[] = []
  readonly seen: Stamped[] = []
  readonly names = new Set<string>()
  fallback: string | undefined

  constructor(key: string) {
    this.key = key
  }

  /** The stamp that `seen` must repeat. Empty without `last`. */
  get stamp(): string {
    const stamps = this.last.map(({ stamp }) => stamp)
    return stamps.sort().join('_')
  }

  get time(): number {
    return Math.max(0, ...this.last.map(timeOf))
  }

  get confirmation(): Stamped | undefined {
    return this.seen.find(({ stamp }) => stamp === this.stamp)
  }

  get tokens(): readonly string[] {
    const { confirmation } = this
    if (confirmation !== undefined) return [confirmation.token]
    if (this.last.length > 0) return this.last.map(({ token }) => token)
    return this.fallback === undefined ? this.seen.map(({ token }) => token) : [this.fallback]
  }

  /** Whether the session's database has this secret. */
  isKnownTo({ accepted, codec }: Session): boolean {
    return this.tokens.some(token => {
      if (accepted.includes(token)) return true
      const content = readToken(token)
      return content !== undefined && codec.hasKey(content.keyId)
    })
  }
}

/** The lasting cookies of one request. */
export class LastingCookies {
  readonly #groups: Group[] = []
  readonly #isOverflowing: boolean

  constructor(cookies: readonly Cookie[]) {
    this.#isOverflowing = cookies.some(({ value }) => value === UNSIGNED_OVERFLOW)
    for (const cookie of cookies.filter(isLasting).slice(-MAX_COOKIES)) this.#add(cookie)
  }

  #add({ name, value }: Cookie): void {
    const [, kind, key] = STAMPED_NAME.exec(name) ?? []
    const [, stamp, token] = STAMPED_VALUE.exec(value) ?? []
    if (key !== undefined && stamp !== undefined && token !== undefined) {
      this.#groupWith(name, key)[kind === 'last' ? 'last' : 'seen'].push({ stamp, token })
    } else if (FALLBACK.test(value) && name === tokenName(value)) {
      this.#groupWith(name, keyOf(value)).fallback = value
    }
  }

  #groupWith(name: string, key: string): Group {
    let group = this.#groups.find(each => each.key === key)
    if (group === undefined) {
      group = new Group(key)
      this.#groups.push(group)
    }
    group.names.add(name)
    return group
  }

  /** The tokens that count beside those of the token cookies. Their signatures are not checked yet. */
  get tokens(): readonly string[] {
    return this.#groups.flatMap(group => group.tokens)
  }

  /** When the request began whose token the browser received last, in milliseconds since 1970. 0: not known. */
  get time(): number {
    return Math.max(0, ...this.#groups.map(group => group.time))
  }

  /** Whether the client may have had a token that the session lacks. `held`: the tokens of its token cookies. */
  haveLapsed(session: Session, held: readonly string[], now: number): boolean {
    // Otherwise forged cookies could direct reads to the primary.
    if (session.accepted.length === 0) return false

    const isRecent = (last: Stamped) => !this.#isOverflowing && now - timeOf(last) < RECENT_MS && held.includes(last.token)
    return this.#groupsOf(session).some(group => {
      const isOfAnotherUser = group.tokens.some(token => !session.accepted.includes(token))
      return isOfAnotherUser || (group.confirmation === undefined && !group.last.every(isRecent))
    })
  }

  /** Whether a token has arrived that no request has confirmed. */
  awaitConfirmation(session: Session): boolean {
    return this.#groupsOf(session).some(group => group.last.length > 0 && group.confirmation === undefined)
  }

  /** One stamp per secret of the session's database. It is empty without `last`. */
  stampsOf(session: Session): readonly string[] {
    return this.#groupsOf(session).map(group => group.stamp)
  }

  /** The `seen` cookies. `token` must include every token that the client had, or be uncertain. */
  confirmedBy(session: Session, token: string): readonly Cookie[] {
    const stamped = this.#groupsOf(session).filter(group => group.last.length > 0)
    return stamped.map(({ key, stamp }) => ({ name: `seen-${key}`, value: `${stamp}.${token}` }))
  }

  /** The names to remove when `token` is issued: those of the database's other secrets, and of the oldest unknown ones. */
  replacedBy(session: Session, token: string): readonly string[] {
    const others = this.#groups.filter(group => group.key !== keyOf(token))
    const unknown = others.filter(group => !group.isKnownTo(session))
    const staying = unknown.sort((a, b) => b.time - a.time).slice(0, MAX_OTHER_KEYS)
    return others.filter(group => !staying.includes(group)).flatMap(group => [...group.names])
  }

  /** The names of the lasting cookies of the session's database. */
  namesOf(session: Session): readonly string[] {
    return this.#groupsOf(session).flatMap(group => [...group.names])
  }

  #groupsOf(session: Session): readonly Group[] {
    return this.#groups.filter(group => group.isKnownTo(session))
  }
}

/** Whether {@link LastingCookies} reads this cookie, so that it is no token cookie. */
export function isLasting({ name, value }: Cookie): boolean {
  return STAMPED_NAME.test(name) || FALLBACK.test(value) || value === UNSIGNED_FALLBACK || value === UNSIGNED_OVERFLOW
}

/** A unique stamp for a request that began at `time`, in milliseconds since 1970. */
export function newStamp(time: number): string {
  return `${time}-${randomUUID().slice(0, 8)}`
}

export function lastCookie(stamp: string, token: string): Cookie {
  return { name: `last-${keyOf(token)}`, value: `${stamp}.${token}` }
}

const fallbacks = new WeakMap<TokenCodec, Cookie>()

/** The same in all processes with the same secret. */
export function fallbackCookie(codec: TokenCodec): Cookie {
  let cookie = fallbacks.get(codec)
  if (cookie === undefined) {
    const value = codec.encode(UNCERTAIN_HISTORY, { issuedAt: 0 })
    cookie = { name: tokenName(value), value }
    fallbacks.set(codec, cookie)
  }
  return cookie
}

/** The characters of a token that encode nothing but its key id. */
function keyOf(token: string): string {
  return token.slice(3, 8)
}

function timeOf({ stamp }: Stamped): number {
  return Number.parseInt(stamp, 10) || 0
}
