/** The entry point `tidemark/fastify`: a plugin for Fastify. */
import type { FastifyPluginCallback, FastifyReply, FastifyRequest } from 'fastify'
import { oneOf } from '../core/support/kinds.ts'
import type { HttpDatabase, HttpSession } from './exchange.ts'
import { type NodeOptions, nodeExchange, openThenContinue } from './frameworks/node-exchange.ts'
import { requireSession } from './frameworks/request-session.ts'
import { retryLater } from './frameworks/retry-later.ts'

export interface FastifyOptions extends NodeOptions<FastifyRequest> {
  /**
   * The hook in which the session begins. Default `onRequest`.
   *
   * With the option `user`, authentication must run first. Hooks run in the order of their registration, and a
   * route's hooks run after those of its server.
   */
  readonly hook?: 'onRequest' | 'preHandler'
}

/**
 * Fastify plugin that gives each request a session, which is `db.currentSession` in all routes of the server. A
 * `NotReadyError` results in status 503 with `Retry-After`.
 *
 * ```ts
 * import { readYourWrites } from 'tidemark/fastify'
 *
 * app.register(readYourWrites(db, { user: request => request.user?.id }))
 * ```
 */
export function readYourWrites<S extends HttpSession>(db: HttpDatabase<S>, options: FastifyOptions = {}): FastifyPluginCallback {
  const open = nodeExchange(db, options, { hook: oneOf('onRequest', 'preHandler') })
  const begin = (request: FastifyRequest, reply: FastifyReply, done: (error?: Error) => void) => {
    openThenContinue(() => open(request.raw, reply.raw, request, request.protocol === 'https'), done)
  }

  const plugin: FastifyPluginCallback = (app, _options, done) => {
    if (options.hook === 'preHandler') app.addHook('preHandler', begin)
    else app.addHook('onRequest', begin)
    app.addHook('onError', (_request, _reply, error, next) => {
      retryLater(error)
      next()
    })
    done()
  }

  // Without `skip-override`, the hooks would apply only to the plugin's own routes, and it has none.
  return Object.assign(plugin, { [Symbol.for('skip-override')]: true, [Symbol.for('fastify.display-name')]: 'tidemark' })
}

/** The session of a request. Throws `ConfigurationError` if {@link readYourWrites} has not handled the request. */
export function sessionOf<S extends HttpSession>(db: HttpDatabase<S>, request: FastifyRequest): S {
  return requireSession(db, request.raw)
}
