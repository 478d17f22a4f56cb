/** The entry point `tidemark/express`: middleware for Express. */
import type { ErrorRequestHandler, Request, RequestHandler } from 'express'
import type { HttpDatabase, HttpSession, RequestSession } from './exchange.ts'
import { type NodeOptions, nodeExchange, openThenContinue } from './frameworks/node-exchange.ts'
import { requireSession } from './frameworks/request-session.ts'
import { retryLater } from './frameworks/retry-later.ts'
import { saveLoginFirst } from './frameworks/save-login.ts'

/**
 * Express middleware that gives each request a session, which is `db.currentSession` in all later handlers. With the
 * option `user`, put it after authentication. An error from `user` goes to the error handlers.
 *
 * ```ts
 * import { readYourWrites } from 'tidemark/express'
 *
 * app.use(readYourWrites(db, { user: req => req.user?.id }))
 * app.use('/orders', readYourWrites(db, { guarantee: 'latest' })) // these routes see every commit
 * ```
 */
export function readYourWrites<S extends HttpSession>(db: HttpDatabase<S>, options: NodeOptions<Request> = {}): RequestHandler {
  const open = nodeExchange(db, options)
  return (req, res, next) => {
    const goOn = (error?: Error) => {
      if (error === undefined) saveLoginFirst(db, sessionOf(db, req) as RequestSession<S>, { req, res, next })
      next(error)
    }
    openThenContinue(() => open(req, res, req, req.secure), goOn)
  }
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, req: Request): S {
  return requireSession(db, req)
}

/**
 * An error handler that gives a `NotReadyError` the status 503 and `Retry-After`, even if an ORM has wrapped it, and
 * passes it on for Express to send. Other errors pass unchanged. Use it after the routes.
 */
export const notReadyHandler: ErrorRequestHandler = (error, _req, _res, next) => {
  next(retryLater(error))
}
