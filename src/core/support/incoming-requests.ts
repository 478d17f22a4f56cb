/** Tells the requests of this process's HTTP servers apart without any middleware, by the event that `node:http` publishes. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { IncomingMessage } from 'node:http'

/** Published just before a server calls its listeners, which therefore inherit the context that is entered here. */
const REQUEST_START = 'http.server.request.start'

/** One listener serves the storages of all databases, because Node warns of a request with more than ten. */
const watching = new Set<AsyncLocalStorage<object>>()

function onStart(message: unknown): void {
  const identity = {}
  const enter = (): void => {
    for (const storage of watching) storage.enterWith(identity)
  }

  enter()
  // A handler may go on when it has the body. That event has the connection's context.
  const { request } = message as { readonly request: IncomingMessage }
  request.on('end', enter)
}

export class IncomingRequests {
  readonly #storage = new AsyncLocalStorage<object>()
  #isNew = true

  /**
   * One object for all work that a request has started, or `undefined` for other work. Requests count only from the first call
   * on, so that a process that never asks does no work for its requests.
   */
  current(): object | undefined {
    if (this.#isNew) {
      this.#isNew = false
      if (watching.size === 0) subscribe(REQUEST_START, onStart)
      watching.add(this.#storage)
    }
    return this.#storage.getStore()
  }

  close(): void {
    this.#isNew = false
    if (watching.delete(this.#storage) && watching.size === 0) unsubscribe(REQUEST_START, onStart)
    this.#storage.disable()
  }
}
