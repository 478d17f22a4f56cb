/** Decides which cookies one response sets and removes. `lasting-cookies.ts` and `bursts.ts` have the arguments. */
import type { Session } from '../../core/session/session.js'
import { tokenName } from '../protocol/carrier.js'
import type { HeaderReader } from '../protocol/headers.js'
import { tokensEndedBy, tokensReplacedBy } from '../protocol/replaced-tokens.js'
import type { Line, Received } from '../response/token-headers.js'
import { type Bursts, browserOf, sharedToken } from './bursts.js'
import { confirmationKey, confirmationsOf } from './confirmations.js'
import type { Cookie, TokenCookies } from './cookies.js'
import { fallbackCookie, lastCookie, newStamp } from './lasting-cookies.js'

/** nginx answers 502 if a response's headers exceed 4 kB. Later responses remove the rest. */
const MAX_REMOVALS = 8

export interface CookieContext {
  readonly session: Session
  readonly request: HeaderReader
  readonly received: Received
  readonly cookies: TokenCookies
  readonly bursts: Bursts
  readonly overTls: boolean
}

/** A response's headers may be drafted first, so each method can be called twice. */
export class CookieExchange {
  /** A token cookie may have expired, so the session must take {@link remembered} or become uncertain. */
  readonly hasLapsed: boolean
  /** A token that includes the expired ones: see `confirmations.ts`. */
  readonly remembered: string | undefined
  readonly #confirmationKey: string | undefined
  readonly #context: CookieContext
  readonly #beganAt: number
  #stamp: string | undefined
  #isAdmitted: boolean | undefined
  #mayConfirm: boolean | undefined

  constructor(context: CookieContext) {
    const { session, received } = context
    this.#context = context
    this.#beganAt = session.codec.now()
    this.hasLapsed = received.lasting.haveLapsed(session, received.cookies, this.#beganAt)

    this.#confirmationKey = this.hasLapsed ? confirmationKey(session, received) : undefined
    this.remembered = this.#confirmationKey && confirmationsOf(session).get(this.#confirmationKey)
  }

  /** Keeps the position that a lapsed session has learned, in case the browser gets no `seen` cookie. */
  remember(): void {
    const { session } = this.#context
    if (this.#confirmationKey === undefined || session.history.uncertain) return
    confirmationsOf(session).set(this.#confirmationKey, session.clientToken())
  }

  /** Gives `token` to the browser, and removes the tokens that it replaces. A burst drops a token that `canWait`. */
  issue(token: string, canWait: boolean): readonly Line[] {
    const { session, received, cookies, overTls } = this.#context
    const replaced = tokensReplacedBy(session, token, received.cookies).map(tokenName)
    if (this.#gainsNothing(token, replaced)) return this.confirm()

    this.#isAdmitted ??= this.#admit(canWait)
    if (!this.#isAdmitted && canWait) return []

    this.#stamp ??= newStamp(this.#beganAt)
    const lasting = this.#keep([lastCookie(this.#stamp, token), fallbackCookie(session.codec)])
    if (!this.#isAdmitted) return [['Set-Cookie', cookies.add(sharedToken(session), overTls)], ...lasting]

    // A token that the browser has is set again, so that it does not expire before the tokens that it replaces.
    const removed = this.#remove([...received.lasting.replacedBy(session, token), ...replaced])
    return [['Set-Cookie', cookies.add(token, overTls)], ...lasting, ...removed]
  }

  /** For a response without a new token: records that the session has all of the browser's tokens, if that is news. */
  confirm(): readonly Line[] {
    const { session, received, bursts } = this.#context
    const [first] = session.accepted
    const isNews = this.hasLapsed ? !session.history.uncertain : received.lasting.awaitConfirmation(session)
    if (first === undefined || !isNews) return []

    // A server that renders pages may copy the cookies of many API responses into one response.
    this.#mayConfirm ??= bursts.admit(`${received.lasting.time} ${tokenName(first)}`, this.#beganAt, 0)
    if (!this.#mayConfirm) return []

    // The client's own token keeps its binding to a user, even if this session does not know the user.
    const token = session.accepted.length === 1 && !session.changed ? first : session.clientToken()
    return this.#keep(received.lasting.confirmedBy(session, token))
  }

  /** Removes the cookies of a user who logs out. */
  logOut(): readonly Line[] {
    const { session, received } = this.#context
    const names = [...received.lasting.namesOf(session), ...tokensEndedBy(session, received.cookies).map(tokenName)]
    if (names.length <= MAX_REMOVALS) return this.#remove(names)

    // Without the fallback, the remaining tokens would seem to be all that the user has.
    const fallback = fallbackCookie(session.codec)
    return [...this.#keep([fallback]), ...this.#remove(names.filter(name => name !== fallback.name))]
  }

  /**
   * Whether the browser has `token` already, and at most one cookie could go. Setting it again would renew the fallback,
   * which 0.5.0 answers with a new token. A mixed fleet would then keep the browser on the primary.
   */
  #gainsNothing(token: string, replaced: readonly string[]): boolean {
    const { session, received } = this.#context
    if (session.changed) return false
    if (received.cookies.includes(token)) return replaced.length === 0
    return received.lasting.tokens.includes(token) && replaced.length <= 1
  }

  #admit(canWait: boolean): boolean {
    const { session, request, received, cookies, bursts } = this.#context
    // Another process may have noticed the burst already.
    const mayHoldSharedToken = !canWait && session.history.lateUntil !== undefined
    if (mayHoldSharedToken && received.cookies.includes(sharedToken(session))) return false

    const browser = browserOf(request, session, cookies)
    return browser === undefined || bursts.admit(browser, this.#beganAt, received.lasting.time)
  }

  #keep(lasting: readonly Cookie[]): readonly Line[] {
    const { cookies, overTls } = this.#context
    return lasting.map(cookie => ['Set-Cookie', cookies.keep(cookie, overTls)])
  }

  #remove(names: readonly string[]): readonly Line[] {
    const { cookies, overTls } = this.#context
    return names.slice(0, MAX_REMOVALS).map(name => ['Set-Cookie', cookies.remove(name, overTls)])
  }
}
