import type { KnexConnection } from './internals.js'

/**
 * Tells whether a listener has used its connection. To read a plain value, such as the process id, is no use.
 *
 * Nothing says when a listener has finished, so the watch never ends. A role that it sets late is therefore not lost: either
 * the statement follows a reset, or that reset finds `isUsed` set.
 */
export class WatchedConnection {
  isUsed = false
  /** What the listener gets. */
  readonly proxy: KnexConnection

  constructor(connection: KnexConnection) {
    this.proxy = new Proxy(connection, {
      get: (target, key) => {
        const value: unknown = Reflect.get(target, key)
        this.isUsed ||= Object(value) === value
        return value
      },
      set: (target, key, value) => {
        this.isUsed = true
        return Reflect.set(target, key, value)
      },
    })
  }
}
