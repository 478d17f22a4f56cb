/** Carries tokens from one service to another and back, for the current session. */

import { checkDatabase } from '../../core/support/check-database.ts'
import type { Session } from '../../modes/sessions/session/public-session.ts'
import type { Session as SessionImpl } from '../../modes/sessions/session/session.ts'
import { EMPTY_HISTORY, sameHistory } from '../../modes/sessions/token/history.ts'
import { listItems, TOKEN_HEADER } from '../protocol/carrier.ts'
import { EXPIRED_HEADER, expiredNoteFor } from '../protocol/expired-note.ts'
import { checkHeader, checkOrigins } from '../protocol/origins.ts'
import { mayWrite } from '../request/request-facts.ts'
import { followRedirects, type SendRequest } from './follow-redirects.ts'

export interface ServicesOptions {
  /**
   * The services that get tokens, for example `['http://photos:8080']`. All of them must use the same database
   * and the same secret.
   */
  readonly origins: readonly string[]
  /** The token header's name as configured on those services. Each database needs its own. Default `Tidemark-Token`. */
  readonly header?: string
}

/** A service's response, as any HTTP client returns it. The headers may be a plain object or a `Headers`. */
export interface ServiceAnswer {
  readonly headers: object
}

export interface Services {
  /**
   * A `fetch` that carries tokens. The called service sees the current session's writes, and the session sees
   * the service's writes.
   *
   * Other origins get no token, even when a redirect leads there. Without a current session it is the plain
   * `fetch`.
   */
  readonly fetch: typeof globalThis.fetch
  /**
   * Carries tokens through any other HTTP client, as `fetch` above does. `send` gets the headers to add to the request, and
   * returns the client's response.
   *
   * ```ts
   * import { betweenServices } from 'tidemark/http'
   *
   * const url = 'http://photos:8080'
   * const services = betweenServices(db, { origins: [url] })
   * await services.call('POST', url, headers => axios.post(url, { caption: 'low tide' }, { headers }))
   * ```
   */
  call<A extends ServiceAnswer>(
    method: string,
    url: string | URL,
    send: (headers: Readonly<Record<string, string>>) => Promise<A>,
  ): Promise<A>
}

/**
 * Carries tokens to the listed services and back. Each service reads them with its own middleware.
 *
 * If the response to a request that may have written is lost, the session's next read queries the primary's position. Throws
 * `ConfigurationError` for invalid options. Calls return the HTTP client's own response or error.
 */
export function betweenServices(db: { readonly currentSession: Session | undefined }, options: ServicesOptions): Services {
  checkDatabase('betweenServices()', db, 'currentSession')
  const { header = TOKEN_HEADER, origins }: Partial<ServicesOptions> = options ?? {}
  const allowed = checkOrigins(origins, 'betweenServices')
  checkHeader(header, 'betweenServices')

  // After the answer, a call waits for nothing: the caller's timeout still runs, and would abort the unread body. The middleware
  // or `session.run()` waits for the token store instead.
  const call: Services['call'] = async (method, url, send) => {
    const session = db.currentSession as SessionImpl | undefined
    if (session === undefined || !allowed.has(new URL(url).origin)) return send({})
    const lookup = session.startLookup()
    if (lookup !== undefined) await lookup
    // Sent even when empty, because the header asks the service to answer by header.
    const token = sameHistory(session.causal.floors.addTimedTo(session.history), EMPTY_HISTORY) ? '' : session.token()
    const note = expiredNoteFor(session, token)
    if (shouldSettle(session)) void session.settleByPrimary()

    try {
      const answer = await send({ [header]: token, ...(note && { [EXPIRED_HEADER]: note }) })
      acceptAnswer(session, answer, header, mayWrite(method))
      return answer
    } catch (error) {
      // Some clients reject when the status is an error, and put the answer into the error.
      acceptAnswer(session, (error as { readonly response?: unknown } | undefined)?.response, header, mayWrite(method))
      throw error
    }
  }

  const fetchWithTokens = async (url: URL, input: FetchInput, init: RequestInit): Promise<Response> => {
    const request = input instanceof Request ? input : undefined
    const method = (init.method ?? request?.method ?? 'GET').toUpperCase()
    const redirect = init.redirect ?? request?.redirect ?? 'follow'
    const send = (target: typeof input, own: RequestInit) => (headers: Readonly<Record<string, string>>) => {
      const all = new Headers(own.headers)
      for (const [name, value] of Object.entries(headers)) all.set(name, value)
      return globalThis.fetch(target, { ...own, headers: all, redirect: redirect === 'follow' ? 'manual' : redirect })
    }
    const sent: RequestInit = { ...init, headers: init.headers ?? request?.headers ?? {} }
    // Sending uses up the body of a `Request`. A redirect may need it again.
    const spare = redirect === 'follow' && init.body == null && request?.body != null ? request.clone() : undefined
    const first = await call(method, url, send(input, sent))
    if (redirect !== 'follow') return first
    const step: SendRequest = (next, by, own) => call(by, next, send(next, own))
    const again = { ...sent, body: init.body ?? null, signal: init.signal ?? request?.signal ?? null }
    return followRedirects(first, { url, method, init: again, spare }, step)
  }

  const fetch: typeof globalThis.fetch = async (input, init = {}) => {
    const session = db.currentSession
    const url = new URL(input instanceof Request ? input.url : String(input))
    if (session === undefined || !allowed.has(url.origin)) return globalThis.fetch(input, init)
    return fetchWithTokens(url, input, init)
  }

  return { fetch, call }
}

type FetchInput = Parameters<typeof globalThis.fetch>[0]

/** Status codes by which a gateway reports that it lost the answer of the service behind it. */
const ANSWER_LOST = [502, 504]

/** Adds the service's writes to the session. */
function acceptAnswer(session: SessionImpl, answer: unknown, header: string, isWrite: boolean): void {
  const { headers, status, statusCode } = (answer ?? {}) as Partial<Record<'headers' | 'status' | 'statusCode', unknown>>
  const tokens = listItems(headerValue(headers, header))
  const isLost = headers === undefined || ANSWER_LOST.includes(Number(status ?? statusCode))
  if (tokens.length > 0) session.merge(...tokens)
  else if (isWrite && isLost) session.causal.doubt()
  if (tokens.length > 0 || (isWrite && isLost)) session.reportWrite(isWrite)
}

/**
 * Usually a read makes an uncertain session certain. A gateway that never reads would return the uncertainty to its client, and
 * pass it to the service with every later call. The service's token cannot settle it, because the service may have refused ours.
 *
 * So the gateway queries the primary's position itself, while the call is in flight. If the primary answers too late, the client's
 * next request tries again. That position cannot settle a lost answer of this call: see `CausalHistory.doubts`.
 */
function shouldSettle({ history, needs, user, clientTokens, region }: SessionImpl): boolean {
  if (!history.uncertain || history.lateUntil !== undefined || !needs.usesTokens || region !== undefined) return false

  // A client with only credentials may keep no token, and would pay for the query in every request.
  return user !== undefined || clientTokens.accepted.length > 0
}

function headerValue(headers: unknown, name: string): string | null {
  if (typeof headers !== 'object' || headers === null) return null
  const { get } = headers as { get?: unknown }
  const value: unknown = typeof get === 'function' ? get.call(headers, name) : Reflect.get(headers, name.toLowerCase())
  return value == null ? null : String(value)
}
