/** The entry point `tidemark/koa`: middleware for Koa. */
import type { Context, Middleware } from 'koa'
import { isObject } from '../core/support/describe-value.ts'
import type { HttpDatabase, HttpSession } from './exchange.ts'
import { type NodeOptions, nodeExchange } from './frameworks/node-exchange.ts'
import { noteEnd } from './frameworks/node-headers.ts'
import { requireSession } from './frameworks/request-session.ts'
import { retryLater } from './frameworks/retry-later.ts'

/**
 * Koa middleware that gives each request a session, which is `db.currentSession` in all later middleware. With the option
 * `user`, put it after authentication. A `NotReadyError` results in status 503 with `Retry-After`.
 *
 * ```ts
 * import Koa from 'koa'
 * import { readYourWrites } from 'tidemark/koa'
 *
 * const app = new Koa().use(readYourWrites(db, { user: ctx => ctx.state.user?.id }))
 * ```
 */
export function readYourWrites<S extends HttpSession>(db: HttpDatabase<S>, options: NodeOptions<Context> = {}): Middleware {
  const open = nodeExchange(db, options)
  return async (ctx, next) => {
    const session = await open(ctx.req, ctx.res, ctx, ctx.secure)
    try {
      await session.run(next)
      noteEnd(ctx.res, hasFinishedBody(ctx))
    } catch (error) {
      throw retryLater(error)
    }
  }
}

/**
 * Compression turns every body into a stream, so each POST would seem to go on writing. If it is mounted before us, we see the
 * original body here. If it is mounted after us, we see a compressor whose input has ended.
 */
function hasFinishedBody({ body, respond, res }: Context): boolean {
  if (respond === false || body === undefined) return false
  if (!isObject(body)) return true

  const isStream = 'pipe' in body || Symbol.asyncIterator in body || body instanceof Response
  const isCompressed = res.hasHeader('content-encoding') && 'writableEnded' in body && body.writableEnded === true
  return !isStream || isCompressed
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, ctx: Context): S {
  return requireSession(db, ctx.req)
}
