/**
 * Reads and makes the cookies that outlast the token cookies. Their names are fixed, so their number is bounded.
 * `expired-cookies.ts` explains what they prove.
 *
 * - `last-<key>` comes with every token cookie, and has a stamp (`stamps.ts`) and a copy of the token.
 * - The fallback is a constant uncertain token. It counts only without `last`, which 0.5.0 cannot read.
 * - `late-<seconds>` has a token that announces late writes.
 * - `region-<hash>` has an empty token, whose issue time is when that region last set a token cookie.
 * - `seen-<key>` is set only by 0.6.0. Its token is ignored, because the floor of `last` covers the same writes.
 */
import { hash } from 'node:crypto'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { TokenCodec } from '../../modes/sessions/token/codec.ts'
import { isUnsignedMarker, UNSIGNED_OVERFLOW } from '../../modes/sessions/token/cookie-value.ts'
import { EMPTY_HISTORY, UNCERTAIN_HISTORY } from '../../modes/sessions/token/history.ts'
import { readToken, TOKEN_PATTERN, tokenName } from '../protocol/carrier.ts'
import type { Cookie } from './cookies.ts'
import { parseStamp, type Stamp } from './stamps.ts'

/** How many other databases or retired secrets may keep lasting cookies under our cookie name. */
const MAX_OTHER_KEYS = 3
/** A client may send any number of cookies, and each token costs a signature check. */
const MAX_COOKIES = 32

const STAMPED_NAME = /^(last|seen)-[\w-]{5}$/
const STAMPED_VALUE = new RegExp(String.raw`^[\w-]{1,100}\.${TOKEN_PATTERN}$`)
const LATE_NAME = /^late-\d+$/
const REGION_NAME = /^region-[\w-]{5}$/
/** An uncertain token without a user, issued at time 0. */
const FALLBACK = /^AQ[E-H][\w-]{5}A{8}[\w-]{1,40}$/

/** The content of a cookie `last`. */
export interface Last extends Stamp {
  readonly token: string
}

/** The lasting cookies of one secret. A browser sends a name twice after `cookie.domain` or `cookie.path` has changed. */
class Group {
  readonly key: string
  /** Oldest first. */
  readonly lasts: Last[] = []
  readonly names = new Set<string>()
  fallback: string | undefined

  constructor(key: string) {
    this.key = key
  }

  addLast(value: string): void {
    const dot = value.indexOf('.')
    const { beganAt, answeredAt, isPartial } = parseStamp(value.slice(0, dot))
    this.lasts.push({ beganAt, answeredAt, isPartial, token: value.slice(dot + 1) })
    this.lasts.sort((a, b) => a.beganAt - b.beganAt)
  }

  get time(): number {
    return this.newest?.beganAt ?? 0
  }

  get newest(): Last | undefined {
    return this.lasts.at(-1)
  }

  /** No response can overwrite an older `last`, so its token would report a lost write for ever. The floor covers it. */
  get tokens(): readonly string[] {
    const token = this.newest?.token ?? this.fallback
    return token === undefined ? [] : [token]
  }

  /** Whether the session's database has this secret. */
  isKnownTo(session: Session): boolean {
    return this.tokens.some(token => session.clientTokens.accepted.includes(token) || isSignedFor(session, token))
  }
}

/** The lasting cookies of one request. Their signatures are not checked here. */
export class LastingCookies {
  /** The middleware for Django or Rails has left out the token cookies of a burst. */
  readonly isOverflowing: boolean
  /** The tokens that count beside those of the token cookies. */
  readonly tokens: readonly string[]
  readonly #groups: Group[] = []
  readonly #late: Cookie[] = []
  readonly #regions: Cookie[] = []

  constructor(cookies: readonly Cookie[]) {
    this.isOverflowing = cookies.some(({ value }) => value === UNSIGNED_OVERFLOW)
    for (const cookie of cookies.filter(isLasting).slice(-MAX_COOKIES)) this.#add(cookie)
    this.tokens = this.#groups.flatMap(group => group.tokens)
  }

  #add(cookie: Cookie): void {
    const { name, value } = cookie

    if (STAMPED_NAME.test(name) && STAMPED_VALUE.test(value)) {
      const group = this.#groupWith(name, name.slice('last-'.length))
      if (name.startsWith('last-')) group.addLast(value)
    } else if (LATE_NAME.test(name)) {
      this.#late.push(cookie)
    } else if (REGION_NAME.test(name)) {
      this.#regions.push(cookie)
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

  /** When the request began whose token the browser received last, in milliseconds since 1970. 0: not known. */
  get time(): number {
    return Math.max(0, ...this.#groups.map(group => group.time))
  }

  /** When the announced windows for late writes end, in milliseconds since 1970. */
  get lateWindows(): readonly number[] {
    return this.#late.flatMap(({ value }) => readToken(value)?.history.lateUntil ?? [])
  }

  /** When another region than this one last set a token cookie, in milliseconds since 1970. 0: never. */
  issuedOutside(region: string): number {
    const own = regionCookieName(region)
    const others = this.#regions.filter(({ name }) => name !== own)
    return Math.max(0, ...others.map(({ value }) => readToken(value)?.issuedAt ?? 0))
  }

  /** Whether only `region` can have set a token with this issue time. One clock stamps a token and its region's cookie. */
  wasIssuedIn(region: string, issuedAt: number): boolean {
    const own = regionCookieName(region)
    const since = this.#regions.filter(({ value }) => (readToken(value)?.issuedAt ?? 0) >= issuedAt)
    return since.length > 0 && since.every(({ name }) => name === own)
  }

  /** The cookies `last` of the session's database. */
  lastsOf(session: Session): readonly Last[] {
    return this.#groups.flatMap(group => (group.isKnownTo(session) ? group.lasts : []))
  }

  /** The names to remove when `token` is issued: `seen`, those of the database's other secrets, and of the oldest unknown ones. */
  replacedBy(session: Session, token: string): readonly string[] {
    const key = keyOf(token)
    const others = this.#groups.filter(group => group.key !== key)
    const unknown = others.filter(group => !group.isKnownTo(session))
    const staying = unknown.sort((a, b) => b.time - a.time).slice(0, MAX_OTHER_KEYS)

    const seen = this.#groups.some(group => group.names.has(`seen-${key}`)) ? [`seen-${key}`] : []
    return [...seen, ...others.filter(group => !staying.includes(group)).flatMap(group => [...group.names])]
  }

  /** The names of the lasting cookies of the session's database. */
  namesOf(session: Session): readonly string[] {
    const notes = [...this.#late, ...this.#regions].filter(({ value }) => isSignedFor(session, value))
    return [...this.#groupsOf(session).flatMap(group => [...group.names]), ...notes.map(({ name }) => name)]
  }

  #groupsOf(session: Session): readonly Group[] {
    return this.#groups.filter(group => group.isKnownTo(session))
  }
}

/** Whether the token names a secret of the session's database. */
export function isSignedFor({ codec }: Session, token: string): boolean {
  const content = readToken(token)
  return content !== undefined && codec.hasKey(content.keyId)
}

/** Whether {@link LastingCookies} reads this cookie, so that it is no token cookie. */
export function isLasting({ name, value }: Cookie): boolean {
  if (STAMPED_NAME.test(name) || LATE_NAME.test(name) || REGION_NAME.test(name)) return true
  return FALLBACK.test(value) || isUnsignedMarker(value)
}

export function lastCookie(stamp: string, token: string): Cookie {
  return { name: `last-${keyOf(token)}`, value: `${stamp}.${token}` }
}

/** Announces writes in a window of `windowMs` that ends at `lateUntil`. It counts for all users of the browser. */
export function lateCookie(codec: TokenCodec, windowMs: number, lateUntil: number): Cookie {
  return { name: `late-${Math.ceil(windowMs / 1_000)}`, value: codec.encode({ ...UNCERTAIN_HISTORY, lateUntil }) }
}

export function regionCookie(codec: TokenCodec, region: string): Cookie {
  return { name: regionCookieName(region), value: codec.encode(EMPTY_HISTORY) }
}

function regionCookieName(region: string): string {
  return `region-${hash('sha256', region, 'base64url').slice(0, 5)}`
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
