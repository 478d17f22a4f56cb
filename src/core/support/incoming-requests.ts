/** Tells the requests of this process's HTTP servers apart without any middleware, by the events that Node's servers publish. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Readable } from 'node:stream'

/** Published just before a server calls its listeners, which therefore inherit the context that is entered here. */
const REQUEST_STARTS = ['http.server.request.start', 'http2.server.stream.start']

type RequestStart = { readonly request: Readable } | { readonly stream: Readable }

/** All databases share these, so that a request costs the same however many of them watch it. */
const storage = new AsyncLocalStorage<object>()
let watchers = 0

function onStart(message: unknown): void {
  const identity = {}
  const enter = (): void => storage.enterWith(identity)

  enter()
  // A handler may go on when it has the body. That event has the connection's context.
  const start = message as RequestStart
  const body = 'request' in start ? start.request : start.stream
  body.on('end', enter)
}

export class IncomingRequests {
  #state: 'new' | 'watching' | 'closed' = 'new'

  /**
   * One object for all work that a request has started, or `undefined` for other work. Requests count only from the first call
   * on, so that a process that never asks does no work for its requests.
   */
  current(): object | undefined {
    if (this.#state === 'new') {
      this.#state = 'watching'
      if (watchers++ === 0) for (const channel of REQUEST_STARTS) subscribe(channel, onStart)
    }
    return this.#state === 'watching' ? storage.getStore() : undefined
  }

  close(): void {
    if (this.#state === 'watching' && --watchers === 0) for (const channel of REQUEST_STARTS) unsubscribe(channel, onStart)
    this.#state = 'closed'
  }
}
