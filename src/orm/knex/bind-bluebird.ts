/**
 * Keeps Knex queries in their request's session when they go through Bluebird, as Bookshelf's do.
 *
 * **The race.** Bluebird runs the callbacks of all requests from one queue. With `asyncHooks`, each callback gets its own
 * context back. But a builder starts only when its `then` is called, and Bluebird calls that after the callback has returned,
 * in the queue's context.
 *
 * **Why not bind a builder to the context that made it.** Requests may share a builder, such as a cached one. It would then
 * run in its first user's session forever, also with native promises.
 *
 * **What is sound.** A builder that a callback returns is started before that callback's context ends. Bluebird would start
 * it next anyway, so only the context changes. Nothing is stored on the builder.
 */
import { dirname, join } from 'node:path'
import { loadedModules } from '../../core/support/loaded-modules.ts'

type Callback = (...args: unknown[]) => unknown

/** Bluebird's `util.js`. All its methods pass their callbacks through `contextBind`. */
interface Util {
  contextBind?: (context: unknown, callback: Callback) => Callback
}

const bound = new WeakSet<Util>()

/** `path`: the main file of a loaded copy. Returns false if that copy is too old for `asyncHooks`. */
export function bindBluebird(path: string): boolean {
  const modules = loadedModules()
  const util: Util = modules[join(dirname(path), 'util.js')]?.exports ?? {}
  const { contextBind } = util
  if (contextBind === undefined) return false

  modules[path]?.exports.config({ asyncHooks: true })
  if (bound.has(util)) return true
  bound.add(util)

  util.contextBind = (context, callback) => {
    // Bluebird leaves some values alone, and later recognizes them by their identity.
    const isExempt = contextBind(context, callback) === callback
    return isExempt ? callback : contextBind(context, startingBuilders(callback))
  }
  return true
}

function startingBuilders(callback: Callback): Callback {
  return function (this: unknown, ...args) {
    const result = callback.apply(this, args)
    return isBuilder(result) ? result.then() : result
  }
}

function isBuilder(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && 'toSQL' in value && 'client' in value && 'then' in value
}
