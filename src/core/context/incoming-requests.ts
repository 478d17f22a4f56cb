/** Tells the requests of this process's HTTP servers apart without any middleware, by the events that Node's servers publish. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Http2Stream } from 'node:http2'

/** Published just before a server calls its listeners, which therefore inherit the context that is entered here. */
const REQUEST_STARTS = ['http.server.request.start', 'http2.server.stream.start']

type RequestStart = { readonly request: IncomingMessage; readonly response: ServerResponse } | { readonly stream: Http2Stream }

/** Stands for a request. It has no reference to that, because a timer may keep it for good. */
export class IncomingRequest {
  /** `aborted`: the connection has closed before the response was complete, so the handler is probably still running. */
  end: 'answered' | 'aborted' | undefined
  #listeners: Map<object, () => void> | undefined

  /** Replaces an earlier listener of the same `owner`. */
  onEnd(owner: object, listener: () => void): void {
    this.#listeners ??= new Map()
    this.#listeners.set(owner, listener)
  }

  close(isAnswered: boolean): void {
    this.end = isAnswered ? 'answered' : 'aborted'
    for (const listener of this.#listeners?.values() ?? []) listener()
    this.#listeners = undefined
  }
}

/** All databases share these, so that a request costs the same however many of them watch it. */
const storage = new AsyncLocalStorage<IncomingRequest>()
let watchers = 0

function onStart(message: unknown): void {
  const identity = new IncomingRequest()
  const enter = (): void => storage.enterWith(identity)

  enter()
  // A handler may go on when it has the body. That event has the connection's context.
  const start = message as RequestStart
  const body = 'request' in start ? start.request : start.stream
  body.on('end', enter)

  if ('request' in start) start.response.on('close', () => identity.close(start.response.writableEnded))
  else start.stream.on('close', () => identity.close(!start.stream.aborted))
}

export class IncomingRequests {
  #state: 'new' | 'watching' | 'closed' = 'new'

  /**
   * One object for all work that a request has started, or `undefined` for other work. Requests count only from the first call
   * on, so that a process that never asks does no work for its requests.
   */
  current(): IncomingRequest | undefined {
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
