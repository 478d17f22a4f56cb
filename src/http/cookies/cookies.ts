/** Cookies that carry tokens. */

import { describeValue } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { ANYTHING, FLAG, oneOf } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import { tokenName } from '../protocol/carrier.ts'

export interface CookieOptions {
  /**
   * The prefix of the cookies' names: `<name>.<suffix>`. Each database needs its own. Default `tidemark`.
   *
   * Browsers keep a cookie whose name begins with `__Host-` only if it is `Secure`, has the path `/` and no
   * domain. One that begins with `__Secure-` must be `Secure`.
   */
  readonly name?: string
  /** The cookies' domain. Default: none, so browsers return a cookie only to the host that set it. */
  readonly domain?: string
  /** The cookies' path. Default `/`. */
  readonly path?: string
  /**
   * When browsers send the cookies with requests from other sites. Default `lax`. `none` is for pages that are
   * embedded in other sites; browsers keep such a cookie only if it is `Secure`.
   */
  readonly sameSite?: 'strict' | 'lax' | 'none'
  /**
   * Whether the cookies get the attribute `Secure`. `auto`: if the request came over TLS, and whenever browsers would drop
   * the cookie without it. Set it to `true` behind a proxy that terminates TLS. Default `auto`.
   */
  readonly secure?: 'auto' | boolean
  /**
   * Whether the cookies get the attribute `Partitioned`, which lets a page in another site's iframe keep them where
   * third-party cookies are blocked. It needs `sameSite: 'none'` there, and implies `Secure`. Default false.
   */
  readonly partitioned?: boolean
  /**
   * How long browsers keep the long-lived cookies, in seconds. Default 34 560 000 (400 days), the longest that browsers
   * allow.
   *
   * A token is needed until all replicas have applied its position, however long that takes. These cookies should therefore
   * outlive the longest replication lag.
   */
  readonly maxAgeSeconds?: number
}

/** Sets a cookie on the response that a framework will create, as `event.cookies.set` of SvelteKit does. */
export type SetCookie = (
  name: string,
  value: string,
  options: {
    path: string
    domain: string | undefined
    /** Seconds. 0 removes the cookie. */
    maxAge: number
    httpOnly: boolean
    sameSite: 'strict' | 'lax' | 'none'
    secure: boolean
    partitioned?: boolean
    priority?: 'low'
  },
) => void

/** Takes apart a `Set-Cookie` value that {@link TokenCookies} has written. */
export function cookieParts(line: string): Parameters<SetCookie> {
  const [pair, ...attributes] = line.split('; ').map(part => part.split('='))
  const { Path: path, Domain: domain, SameSite: sameSite, ...others } = Object.fromEntries(attributes)
  const maxAge = Number(others['Max-Age'])
  const optional = {
    ...('Partitioned' in others && { partitioned: true }),
    ...('Priority' in others && { priority: 'low' as const }),
  }
  return [pair![0]!, pair![1]!, { path, domain, maxAge, httpOnly: true, sameSite, secure: 'Secure' in others, ...optional }]
}

/** The first checks of the cookie options. Options marked `ANYTHING` are checked in the constructor below. */
const OPTIONS: Kinds<CookieOptions> = {
  name: ANYTHING,
  domain: ANYTHING,
  path: ANYTHING,
  sameSite: oneOf('strict', 'lax', 'none'),
  secure: ANYTHING,
  partitioned: FLAG,
  maxAgeSeconds: ANYTHING,
}

const LONGEST_MAX_AGE_SECONDS = 400 * 24 * 60 * 60

/** How long a cookie lives that is named after its token: see `expired-cookies.ts`. */
export const TOKEN_COOKIE_SECONDS = 60

/** One of our cookies. `name` is the part after `<cookie.name>.`. */
export interface Cookie {
  readonly name: string
  readonly value: string
}

/** Reads and writes our cookies. It leaves all other cookies alone. */
export class TokenCookies {
  readonly #prefix: string
  /** Finds our next cookie in a header: the end of its name, and its value. */
  readonly #cookie: RegExp
  readonly #secure: 'auto' | boolean
  readonly #maxAgeSeconds: number
  readonly #attributes: string

  constructor(options: CookieOptions = {}) {
    checkOptions('cookie', options, OPTIONS)
    const { name = 'tidemark', domain, path = '/', sameSite = 'lax', secure = 'auto' } = options
    const { maxAgeSeconds = LONGEST_MAX_AGE_SECONDS, partitioned = false } = options
    if (typeof name !== 'string' || !/^[\w-]{1,32}$/.test(name)) {
      throw new ConfigurationError(`cookie.name must be 1 to 32 letters, digits, "_" or "-", not ${describeValue(name)}`)
    }

    for (const [option, value] of Object.entries({ domain, path })) {
      if (value !== undefined && (typeof value !== 'string' || !/^[\w./~%-]+$/.test(value))) {
        throw new ConfigurationError(`cookie.${option} has characters that a cookie cannot contain: ${describeValue(value)}`)
      }
    }

    if (!Number.isSafeInteger(maxAgeSeconds) || maxAgeSeconds <= 0) {
      throw new ConfigurationError(`cookie.maxAgeSeconds must be a whole number above 0, not ${describeValue(maxAgeSeconds)}`)
    }

    if (secure !== 'auto' && typeof secure !== 'boolean') {
      throw new ConfigurationError(`cookie.secure must be 'auto', true or false, not ${describeValue(secure)}`)
    }

    if (partitioned && secure === false) {
      throw new ConfigurationError('cookie.partitioned needs secure: browsers drop such cookies otherwise')
    }

    const mustBeSecure = partitioned || sameSite === 'none' || /^__(host|secure)-/i.test(name)
    if (mustBeSecure && secure === false) {
      const option = sameSite === 'none' ? 'cookie.sameSite "none"' : `cookie.name ${describeValue(name)}`
      throw new ConfigurationError(`${option} needs secure: browsers drop such cookies otherwise`)
    }

    if (/^__host-/i.test(name) && (domain !== undefined || path !== '/')) {
      throw new ConfigurationError(
        `cookie.name ${describeValue(name)} allows no cookie.domain and no cookie.path but "/": browsers drop such cookies. Begin the name with "__Secure-" instead`,
      )
    }

    this.#prefix = `${name}.`
    this.#cookie = new RegExp(String.raw`(?:^|;)\s*${name}\.([\w-]+)=([\w.-]{1,400})\s*(?=;|$)`, 'g')
    this.#secure = mustBeSecure || secure
    this.#maxAgeSeconds = maxAgeSeconds
    this.#attributes = `Path=${path}; HttpOnly; SameSite=${sameSite}${domain === undefined ? '' : `; Domain=${domain}`}`
    if (partitioned) this.#attributes += '; Partitioned'
  }

  /** Our cookies in a `Cookie` header, in the order of the header. */
  read(header: string | null): Cookie[] {
    const cookies: Cookie[] = []
    if (header === null) return cookies
    for (let found = this.#cookie.exec(header); found !== null; found = this.#cookie.exec(header)) {
      cookies.push({ name: found[1] ?? '', value: found[2] ?? '' })
    }
    return cookies
  }

  /** The application's cookies in a `Cookie` header. */
  withoutOurs(header: string): string {
    return header.replace(this.#cookie, '').replace(/^;\s*/, '')
  }

  /** A token as a browser sends it, in a `Cookie` header. */
  pair(token: string, name = tokenName(token)): string {
    return `${this.#prefix}${name}=${token}`
  }

  /** The `Set-Cookie` value that adds a token to the tokens in the browser. */
  add(token: string, overTls: boolean): string {
    const seconds = Math.min(TOKEN_COOKIE_SECONDS, this.#maxAgeSeconds)
    // When a site has too many cookies, Chromium evicts those of low priority before the login's. That attribute must come
    // last, because Python's parser takes an unknown attribute for the next cookie, and gives it the remaining attributes.
    return `${this.#line(`${tokenName(token)}=${token}; Max-Age=${seconds}`, overTls)}; Priority=Low`
  }

  /** The `Set-Cookie` value of a lasting cookie. */
  keep({ name, value }: Cookie, overTls: boolean): string {
    return this.#line(`${name}=${value}; Max-Age=${this.#maxAgeSeconds}`, overTls)
  }

  /** The `Set-Cookie` value that removes a cookie from the browser. */
  remove(name: Cookie['name'], overTls: boolean): string {
    return this.#line(`${name}=; Max-Age=0`, overTls)
  }

  #line(start: string, overTls: boolean): string {
    const secure = this.#secure === 'auto' ? overTls : this.#secure
    return `${this.#prefix}${start}; ${this.#attributes}${secure ? '; Secure' : ''}`
  }
}
