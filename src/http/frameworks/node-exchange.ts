/** The common part of the middleware for all frameworks on Node's `http` module. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { CALLBACK } from '../../core/support/kinds.ts'
import type { Kind } from '../../core/support/options.ts'
import {
  type ExchangeOptions,
  type HttpDatabase,
  type HttpSession,
  mountExchange,
  type RequestSession,
  type UserId,
} from '../exchange.ts'
import type { HeaderReader } from '../protocol/headers.ts'
import { mayWrite } from '../request/request-facts.ts'
import { visitorAddress } from '../request/visitor-address.ts'
import { holdResponse } from './hold-response.ts'
import { applyBeforeHeaders, applyWhenHeadersLeave, headersOf, requestHeadersOf } from './node-headers.ts'
import { findExchange, keepSession, mountAgain, type UserOf } from './request-session.ts'

export interface NodeOptions<R> extends ExchangeOptions {
  /**
   * Returns the ID of the request's authenticated user, as a string or an integer, and not the user object. Put the
   * middleware after authentication. Default: no user, so the session has only the tokens that the client sent.
   *
   * If the login itself is stored in the database, see docs/recipes/users.md#look-up-logins-on-the-primary.
   */
  readonly user?: UserOf<R> | undefined
}

/**
 * Returns a function that opens a request's session. The session's token is added to the response's headers,
 * whichever handler sends them.
 *
 * The function returns a promise only if it has to wait for `user`. A promise would cost more time than the rest of
 * this function.
 *
 * A request that already has a session keeps it, and the session learns its user and guarantee. So an application
 * can use the middleware twice: before it reads the login from the database, and again when the user is known. The first use
 * gives the read of the login a session.
 */
export function nodeExchange<S extends HttpSession, R>(
  db: HttpDatabase<S>,
  options: NodeOptions<R>,
  own: Readonly<Record<string, Kind>> = {},
): (req: IncomingMessage, res: ServerResponse, request: R, overTls: boolean) => RequestSession<S> | Promise<RequestSession<S>> {
  const open = mountExchange(db, options, { user: CALLBACK, ...own })
  const begin = (req: IncomingMessage, res: ServerResponse, request: R, user: UserId, overTls: boolean) => {
    const known = findExchange(db, req)
    if (known !== undefined) return mountAgain(known, options, user)

    const headers = requestHeadersOf(req)
    const response = headersOf(res)
    const exchange = open(headers, {
      user,
      overTls,
      address: () => addressOf(request, req, headers),
      method: req.method,
      url: (req as { readonly originalUrl?: string }).originalUrl ?? req.url,
      response,
      isFromNetwork: req.socket instanceof Socket,
    })
    const { session } = exchange
    keepSession(db, req, exchange)
    emitInSession(session, req)
    session.onStoring = holdResponse.bind(undefined, res)
    if (mayWrite(req.method)) applyWhenHeadersLeave(exchange, res, response)
    else applyBeforeHeaders(exchange, res, response)
    res.on('close', exchange.finish)
    return session
  }
  return (req, res, request, overTls) => {
    const user = options.user?.(request)
    if (!isThenable(user)) return begin(req, res, request, user, overTls)
    return Promise.resolve(user).then(resolved => begin(req, res, request, resolved, overTls))
  }
}

/** Any other object, such as `req.user`, goes on to the check that explains the mistake. */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function'
}

/** The client's address. Frameworks know which proxies to trust, so their `ip` comes first. */
function addressOf(request: unknown, req: IncomingMessage, headers: HeaderReader): string | undefined {
  const { ip } = request as { readonly ip?: unknown }
  const peer = req.socket.remoteAddress
  return typeof ip === 'string' && ip !== peer ? ip : visitorAddress(peer, headers)
}

/**
 * Opens a session and calls `next` within it, for frameworks that continue by a callback. If opening fails,
 * `next` gets the error.
 */
export function openThenContinue<S extends HttpSession>(open: () => S | Promise<S>, next: (error?: Error) => void): void {
  let opened: S | Promise<S>
  try {
    opened = open()
  } catch (error) {
    next(error as Error)
    return
  }

  // The promise gives the request an async context of its own, so a handler's `enterWith` cannot reach the next request on
  // the connection.
  Promise.resolve(opened).then(session => session.run(next), next)
}

/**
 * Makes the session the current one in listeners of the request's events, such as `data`. Node's parser emits
 * these events outside of any session.
 */
function emitInSession(session: HttpSession, req: IncomingMessage): void {
  const emit: (event: string | symbol, ...args: unknown[]) => boolean = req.emit.bind(req)
  // A named function, for the reason given in `beforeHeaders` (`node-headers.ts`).
  const emitInScope: typeof emit = (event, ...args) =>
    req.listenerCount(event) === 0 ? emit(event, ...args) : session.run(() => emit(event, ...args))
  req.emit = emitInScope
}
