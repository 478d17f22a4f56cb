/**
 * Delays a promise without handling it.
 *
 * `promise.finally(wait)` would change what Node.js reports. If the caller ignores the new promise, its rejection is unhandled even
 * though the original has a handler. Silencing the new one would instead hide a failure that nobody handles. So the original is
 * left alone until somebody subscribes to the new promise.
 */
import { isPromise } from 'node:util/types'

class LazyPromise<T> extends Promise<T> {
  #start: (() => void) | undefined

  constructor(follow: () => Promise<T>) {
    let resolve!: (result: Promise<T>) => void
    super(own => {
      resolve = own
    })
    this.#start = () => resolve(follow())
  }

  static {
    // Each way to subscribe reads `constructor`. Overriding `then` would miss tracers that call `Promise.prototype.then` directly.
    Object.defineProperty(LazyPromise.prototype, 'constructor', {
      get(this: object): PromiseConstructor {
        if (#start in this) this.#startOnce()
        return Promise
      },
    })
  }

  #startOnce(): void {
    const start = this.#start
    this.#start = undefined
    start?.()
  }
}

/** Settles as `promise` does, but only after the `wait` that follows it. Keeps members that a library has added, such as `json()`. */
export function delaySettling<T>(promise: Promise<T>, wait: () => Promise<void> | undefined): Promise<T> {
  // If a library such as Bluebird has replaced the global Promise, its `then` never reads `constructor`.
  if (!isPromise(Promise.resolve())) return promise.finally(wait)

  const added = Object.entries(promise)
    .filter(([name]) => !(name in Promise.prototype))
    .map(([name, member]) => [name, typeof member === 'function' ? member.bind(promise) : member])

  return Object.assign(new LazyPromise(() => promise.finally(wait)), Object.fromEntries(added))
}
