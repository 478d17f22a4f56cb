/** The entry point `tidemark/node`: for request listeners of Node's own HTTP servers. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { HttpDatabase, HttpSession } from './exchange.js'
import { type NodeOptions, nodeExchange } from './frameworks/node-exchange.js'
import { requireSession } from './frameworks/request-session.js'

export type { NodeOptions } from './frameworks/node-exchange.js'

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
 * If `user` or the listener throws, the wrapped listener rejects, like any async listener.
 */
export function readYourWrites<S extends HttpSession>(
  db: HttpDatabase<S>,
  options: NodeOptions<IncomingMessage> = {},
): (handler: (req: IncomingMessage, res: ServerResponse) => unknown) => RequestListener {
  const open = nodeExchange(db, options)
  // Not `async`: before Node 24, each promise within a session costs several microseconds.
  return handler => (req, res) => {
    const handle = (session: S) => session.run(() => handler(req, res))
    try {
      const opened = open(req, res, req, 'encrypted' in req.socket)
      return opened instanceof Promise ? opened.then(handle) : Promise.resolve(handle(opened))
    } catch (error) {
      return Promise.reject(error)
    }
  }
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, req: IncomingMessage): S {
  return requireSession(db, req)
}
