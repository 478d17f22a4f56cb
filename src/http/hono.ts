/** The entry point `tidemark/hono`: middleware for Hono. */
import type { Context, MiddlewareHandler } from 'hono'
import { CALLBACK } from '../core/support/kinds.ts'
import { NotReadyError } from '../modes/strategies/degrade.ts'
import { type ExchangeOptions, type HttpDatabase, type HttpSession, mountExchange } from './exchange.ts'
import { findExchange, keepSession, mountAgain, requireSession, type UserOf } from './frameworks/request-session.ts'
import { retryAfter } from './frameworks/retry-later.ts'
import { mayWrite } from './request/request-facts.ts'
import { visitorAddress } from './request/visitor-address.ts'
import { afterBody, isStreamed } from './response/fetch-response.ts'

export interface HonoOptions extends ExchangeOptions {
  /** Returns the ID of the request's authenticated user. Put the middleware after authentication. Default: no user. */
  readonly user?: UserOf<Context> | undefined
  /**
   * Returns the client's address, which Tidemark uses to share the primary fairly among anonymous visitors. Behind a proxy,
   * return the address that the proxy saw. Default: on Hono's Node server, the connection's address, or the forwarded one if
   * that is private. None on other servers.
   */
  readonly address?: ((c: Context) => string | undefined) | undefined
}

/**
 * Hono middleware that gives each request a session, which is `db.currentSession` in all later handlers. With the
 * option `user`, put it after authentication.
 *
 * A `NotReadyError` results in status 503 with `Retry-After`, unless your own error handler has set a status other than 500.
 * The token is sent when the handlers have returned. For writes made while a body is streaming, see the option
 * `lateWritesMs`.
 *
 * ```ts
 * import { Hono } from 'hono'
 * import { readYourWrites } from 'tidemark/hono'
 *
 * const app = new Hono().use(readYourWrites(db, { user: c => c.get('user')?.id }))
 * ```
 */
export function readYourWrites<S extends HttpSession>(db: HttpDatabase<S>, options: HonoOptions = {}): MiddlewareHandler {
  const open = mountExchange(db, options, { user: CALLBACK, address: CALLBACK })
  const { address = addressOfConnection } = options
  return async (c, next) => {
    const user = await options.user?.(c)
    const known = findExchange(db, c)
    if (known !== undefined) return mountAgain(known, options, user).run(next)
    const { method, path, raw } = c.req
    const { protocol, search } = new URL(c.req.url)
    const exchange = open(raw.headers, {
      user,
      overTls: protocol === 'https:',
      address: () => address(c),
      method,
      url: path + search,
    })
    keepSession(db, c, exchange)
    const isEndReported = onEnd(c, exchange.finish)

    await exchange.session.run(next)
    if (exchange.session.storing !== undefined) await exchange.session.storing
    const notReady = NotReadyError.find(c.error)
    if (notReady !== undefined && c.res.status === 500) {
      const headers = new Headers(c.res.headers)
      headers.set('Retry-After', retryAfter(notReady))
      c.res = new Response(c.res.body, { status: 503, headers })
    }
    // Setting a header may copy the response, and a response that switches protocols cannot be copied.
    if (c.res.status === 101) return exchange.apply(c.res.headers, 101)
    const response = {
      get: (name: string) => c.res.headers.get(name),
      set: (name: string, value: string) => c.header(name, value),
      append: (name: string, value: string) => c.header(name, value, { append: true }),
    }
    exchange.apply(response, c.res.status, { streams: mayWrite(method) && isStreamed(c.res) })
    if (!isEndReported) afterBody(c.res, exchange.finish)
  }
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, c: Context): S {
  return requireSession(db, c)
}

function addressOfConnection(c: Context): string | undefined {
  const env = c.env as { readonly incoming?: { readonly socket?: { readonly remoteAddress?: string } } } | undefined
  return visitorAddress(env?.incoming?.socket?.remoteAddress, c.req.raw.headers)
}

/**
 * Calls `listener` when the response has ended. Only Hono's server for Node reports that; on other servers this
 * returns false.
 */
function onEnd(c: Context, listener: () => void): boolean {
  const env = c.env as { readonly outgoing?: { once?(event: 'close', listener: () => void): unknown } } | undefined
  return env?.outgoing?.once?.('close', listener) !== undefined
}
