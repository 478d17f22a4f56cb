/**
 * Emits the events of a connection on the client object that the application holds.
 *
 * The driver emits events in the asynchronous context of its socket, which belongs to no caller (`in-background.ts`).
 * Here a listener runs in the context of the present user of the client:
 *
 * - If that user has added the listener, it runs where it was added.
 * - If the listener is older, it runs where the client was checked out. It never runs in an earlier user's session.
 */
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import { nextTick } from '../../../../core/time/timers.ts'

export type Listener = (...args: unknown[]) => void

/** What a client does before the application hears of a notification. */
export interface Notified {
  /** Called once, when the notification arrives. If it returns a promise, the listeners are called after that. */
  hold(): Promise<unknown> | undefined
  /** Called before each listener, in its context. */
  onDeliver(): void
}

export class ClientEvents {
  readonly #client: EventEmitter
  readonly #emitter: EventEmitter
  #forwarded: readonly string[]
  readonly #outlivesConnection: () => boolean
  /** A listener for each forwarded event. Most clients that only read never hold a connection, and need none. */
  #forwarders: readonly Listener[] | undefined
  #heard: EventEmitter | undefined
  /** Where the client was checked out. `undefined` while it has no user. */
  #ofUser: AsyncResource | undefined
  #ofListeners: WeakMap<Listener, AsyncResource> | undefined
  #onNotification: Notified | undefined
  /** Resolves when the last held notification has been emitted. */
  #held: Promise<unknown> | undefined

  /**
   * `forwarded`: the events that the client passes on from its connection. While it `outlivesConnection`, that excludes `error`
   * and `end`, because libraries would discard the client. `emitter`: the object behind `client`, if that is a proxy.
   */
  constructor(client: EventEmitter, forwarded: readonly string[], outlivesConnection: () => boolean, emitter = client) {
    this.#client = client
    this.#emitter = emitter
    this.#forwarded = forwarded
    this.#outlivesConnection = outlivesConnection
  }

  /** To be called in the context of the caller who gets the client. */
  checkedOut(onNotification: Notified): void {
    this.#ofUser = new AsyncResource('tidemark:client')
    this.#onNotification = onNotification
  }

  released(): void {
    this.#ofUser = this.#ofListeners = this.#onNotification = undefined
  }

  /** Passes on the events of `connection`, and no longer those of the previous one. */
  listenTo(connection: EventEmitter | undefined): void {
    this.#forwarders ??= this.#forwarded.map(event => this.#forward.bind(this, event))

    for (let index = 0; index < this.#forwarded.length; index++) {
      const event = this.#forwarded[index]!
      const listener = this.#forwarders[index]!
      this.#heard?.removeListener(event, listener)
      connection?.on(event, listener)
    }
    this.#heard = connection
  }

  /** From now on, passes on `event` too. */
  alsoForward(event: string): void {
    if (this.#forwarded.includes(event)) return

    const connection = this.#heard
    this.listenTo(undefined)
    this.#forwarded = [...this.#forwarded, event]
    this.#forwarders = undefined
    this.listenTo(connection)
  }

  /** Emits the events of a broken connection, in place of the connection's own. */
  emitLoss(error: unknown): void {
    this.listenTo(undefined)
    this.emit('error', [error])
    this.emit('end')
  }

  /** Does the work of the client's `on` and `prependListener`. The client's `once` calls `on`. */
  add(method: 'on' | 'prependListener', event: string | symbol, listener: Listener): void {
    EventEmitter.prototype[method].call(this.#client, event, listener)
    if (this.#ofUser === undefined) return
    this.#ofListeners ??= new WeakMap()
    this.#ofListeners.set(listener, new AsyncResource('tidemark:listener'))
  }

  /** Held notifications keep their order. */
  #forward(event: string, ...args: unknown[]): void {
    if ((event === 'error' || event === 'end') && this.#outlivesConnection()) return

    const held = event === 'notification' ? this.#onNotification?.hold() : undefined
    if (held === undefined) this.emit(event, args)
    else this.#held = Promise.all([this.#held, held]).then(() => nextTick(() => this.emit(event, args)))
  }

  /** An `error` without a listener throws nothing. The statements on a broken connection fail in any case. */
  emit(event: string, args: readonly unknown[] = []): void {
    if (EventEmitter.prototype.listenerCount.call(this.#emitter, event) === 0) return

    for (const listener of EventEmitter.prototype.rawListeners.call(this.#emitter, event) as Listener[]) {
      const call = () => {
        if (event === 'notification') this.#onNotification?.onDeliver()
        listener.call(this.#client, ...args)
      }
      const context = this.#ofListeners?.get(listener) ?? this.#ofUser
      if (context === undefined) call()
      else context.runInAsyncScope(call)
    }
  }
}
