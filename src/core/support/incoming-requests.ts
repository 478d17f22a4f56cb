/** Tells the requests of this process's HTTP servers apart without any middleware, by the event that `node:http` publishes. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'

/** Published just before a server calls its listeners, which therefore inherit the context that is entered here. */
const REQUEST_START = 'http.server.request.start'

export class IncomingRequests {
  readonly #storage = new AsyncLocalStorage<object>()
  readonly #onStart = (): void => this.#storage.enterWith({})
  #state: 'new' | 'watching' | 'closed' = 'new'

  /**
   * One object for all work that a request has started, or `undefined` for other work. Requests count only from the first call
   * on, because on Node 20 an `AsyncLocalStorage` slows down every promise of the process.
   */
  current(): object | undefined {
    if (this.#state === 'new') {
      this.#state = 'watching'
      subscribe(REQUEST_START, this.#onStart)
    }
    return this.#storage.getStore()
  }

  close(): void {
    this.#state = 'closed'
    unsubscribe(REQUEST_START, this.#onStart)
    this.#storage.disable()
  }
}
