/**
 * Lets callers take turns while all connections of a pool are in use. A caller is a user, or a client's address.
 *
 * The driver's pool serves in the order of arrival. So one client with 80 writes would put all of them before
 * everybody else's statements. Here each caller has a queue, and only its first request waits in the pool.
 *
 * This changes only the order. A caller may still use every connection that is free. So it cannot cause a deadlock
 * when a transaction waits for another statement of the same caller, as a limit for each caller could.
 */
import type { Caller } from '../../../core/routing/turns.js'
import type { Clock } from '../../../core/support/clock.js'
import type { Connections } from './connections.js'
import type { LeaseCallback } from './lease.js'

/** One caller's requests for a connection. */
interface Queue {
  /** How many requests the pool has got and not answered yet. */
  inPool: number
  /** The requests that the pool has not got yet, in their order. */
  readonly waiting: Set<LeaseCallback>
}

export class CallerQueues {
  readonly #connections: Connections
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #queues = new Map<Caller, Queue>()

  constructor(connections: Connections, clock: Clock, timeoutMs: number) {
    this.#connections = connections
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    connections.onGivenBack = () => this.#queues.size > 0 && queueMicrotask(() => this.#useFree())
  }

  /** How many requests wait here. The pool's own count does not include them. */
  get waitingCount(): number {
    return [...this.#queues.values()].reduce((sum, { waiting }) => sum + waiting.size, 0)
  }

  /** Calls back with a checked connection, or with an error when there is none within the deadline. */
  acquire(caller: Caller, callback: LeaseCallback): void {
    const queue = this.#queues.get(caller) ?? { inPool: 0, waiting: new Set() }
    this.#queues.set(caller, queue)
    const isFirst = queue.inPool + queue.waiting.size === 0
    queue.waiting.add(isFirst ? callback : this.#withDeadline(queue, callback))
    this.#advance(caller)
  }

  /** A caller's first request may wait for a new connection to open. The others need not, if a connection is free. */
  #useFree(): void {
    for (const caller of this.#queues.keys()) {
      if (this.#connections.freeCount <= 0) return
      this.#advance(caller)
    }
  }

  /** Passes the caller's requests to the pool: one in any case, and more while connections are free. */
  #advance(caller: Caller): void {
    const queue = this.#queues.get(caller)
    if (queue === undefined) return
    for (const callback of queue.waiting) {
      if (queue.inPool > 0 && this.#connections.freeCount <= 0) return
      queue.waiting.delete(callback)
      queue.inPool++
      this.#connections.acquire((error, lease) => {
        queue.inPool--
        // Not at once: a closed pool fails each request immediately, and a long queue would overflow the stack.
        queueMicrotask(() => this.#advance(caller))
        callback(error, lease)
      })
    }
    if (queue.inPool === 0) this.#queues.delete(caller)
  }

  /** Gives a request one deadline for both waits: in the caller's queue, and in the pool. */
  #withDeadline({ waiting }: Queue, callback: LeaseCallback): LeaseCallback {
    let isLate = false
    const giveUp = () => {
      isLate = true
      waiting.delete(request)
      callback(new Error('timeout exceeded when trying to connect'), undefined)
    }
    const timer = this.#clock.setTimer(giveUp, this.#timeoutMs, { keepAlive: true })
    const request: LeaseCallback = (error, lease) => {
      timer.cancel()
      if (isLate) lease?.release()
      else callback(error, lease)
    }
    return request
  }
}
