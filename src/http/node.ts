/** The entry point `tidemark/node`: for request listeners of Node's own HTTP servers. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { Server } from 'node:net'
import { NotReadyError } from '../modes/strategies/degrade.ts'
import type { HttpDatabase, HttpSession } from './exchange.ts'
import { type NodeOptions, nodeExchange } from './frameworks/node-exchange.ts'
import { requireSession } from './frameworks/request-session.ts'
import { retryAfter } from './frameworks/retry-later.ts'

export type { NodeOptions } from './frameworks/node-exchange.ts'

/**
 * Wraps a listener of `node:http`, `node:https` or the compatibility API of `node:http2`. Each request gets a
 * session, which is `db.currentSession` in the listener and in the request's events.
 *
 * ```ts
 * import { createServer } from 'node:http'
 * import { readYourWrites } from 'tidemark/node'
 *
 * const withSession = readYourWrites(db)
 * createServer(withSession(async (_req, res) => {
 *   const { rows } = await db.pool.query('SELECT * FROM photos')
 *   res.end(JSON.stringify(rows))
 * }))
 * ```
 *
 * If `user` or the listener throws, the wrapped listener rejects, like any async listener. If the server calls it directly,
 * a `NotReadyError` instead results in status 503 with `Retry-After`.
 */
export function readYourWrites<S extends HttpSession>(
  db: HttpDatabase<S>,
  options: NodeOptions<IncomingMessage> = {},
): (handler: (req: IncomingMessage, res: ServerResponse) => unknown) => RequestListener {
  const open = nodeExchange(db, options)
  function serve(req: IncomingMessage, res: ServerResponse, handler: RequestListener): Promise<unknown> {
    const handle = (session: S) => session.run(() => handler(req, res))
    try {
      const opened = open(req, res, req, 'encrypted' in req.socket)
      return opened instanceof Promise ? opened.then(handle) : Promise.resolve(handle(opened))
    } catch (error) {
      return Promise.reject(error)
    }
  }

  return handler =>
    function (this: unknown, req, res) {
      const served = serve(req, res, handler)
      // A server ignores the promise, so a rejection would end the process. Any other caller may send its own error page.
      return this instanceof Server ? served.catch(error => answerNotReady(error, res)) : served
    }
}

/** Rethrows any other error, and one that comes too late for a status. */
function answerNotReady(error: unknown, res: ServerResponse): void {
  const notReady = NotReadyError.find(error)
  if (notReady === undefined || res.headersSent) throw error

  // The listener may have set the length and the lifetime of the page that it meant to send.
  res.writeHead(503, { 'Retry-After': retryAfter(notReady), 'Content-Length': 0, 'Cache-Control': 'no-store' }).end()
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, req: IncomingMessage): S {
  return requireSession(db, req)
}
