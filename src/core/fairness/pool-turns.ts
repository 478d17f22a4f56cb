/**
 * Lets callers take turns while all connections of a pool are in use.
 *
 * A driver's pool serves in the order of arrival. So only one request of each caller waits there, and its others wait
 * in a {@link FairQueue}. A place is a request that the pool has not answered yet.
 *
 * This changes only the order. A caller may still use every connection that is free. So it cannot cause a deadlock
 * when a transaction waits for another statement of the same caller, as a limit for each caller could.
 *
 * A request that stops waiting leaves both queues at once, so a long queue costs only time.
 */

import type { Clock, Timer } from '../time/clock.ts'
import { queueMicrotask } from '../time/timers.ts'
import type { ConnectionWait } from './connection-wait.ts'
import { type Caller, FairQueue, type HasRoom, type Leave } from './fair-queue.ts'
import type { Share } from './pool-shares.ts'

/** Takes a request out of its queue, so that it is never answered. Does nothing after the answer. */
export type Withdraw = () => void

/** A wait that precedes the others, within the same deadline. Returns `undefined` if it has called `proceed` at once. */
type FirstWait = (proceed: () => void) => Withdraw | undefined

/** Limits how many of a pool's connections some requests may hold. `PoolShares` describes the members. */
export interface Shares {
  readonly waitingCount: number
  appliesTo(share: Share | undefined): share is Share
  isFull(share: Share): boolean
  enter(share: Share): Leave
  join(share: Share, caller: Caller | undefined, onTurn: (leave: Leave) => void): Withdraw | undefined
}

/** An engine's pool of connections to one server. */
export interface PoolInTurns<L> {
  /** How long a request may wait, here and in the pool together. */
  readonly timeoutMs: number
  /** Sets that deadline. Default: a plain timer. */
  deadline?(onLate: () => void): Timer
  /** `undefined` as long as no request is limited. */
  shares?(): Shares | undefined
  /** Makes the error for a request that has waited that long. */
  timedOut(): Error
  /** Whether one more request would get a connection, also a new one, without waiting for another caller's. */
  hasFree(): boolean
  /** Calls back once, with a connection or with an error, within the pool's own deadline. Never throws. */
  acquire(callback: (error: unknown, lease: L | undefined) => void): Withdraw | undefined
}

export class PoolTurns<L> {
  readonly #clock: Clock
  readonly #pool: PoolInTurns<L>
  readonly #queue: FairQueue
  /** The connections that count towards a share. */
  readonly #shareSlots = new Map<L, Leave>()
  readonly #hasRoom: HasRoom = (_, own) => own === 0 || this.#pool.hasFree()

  constructor(clock: Clock, pool: PoolInTurns<L>) {
    this.#clock = clock
    this.#pool = pool
    this.#queue = new FairQueue(clock)
  }

  /** How many requests wait here. The pool's own count does not include them. */
  get waitingCount(): number {
    return this.#queue.waitingCount + (this.#pool.shares?.()?.waitingCount ?? 0)
  }

  /** How many requests with a share have got their connection, and still have it. */
  get heldCount(): number {
    return this.#shareSlots.size
  }

  /** Call this when a connection has become free. A caller's first request may still wait for a new one to open. */
  readonly onGivenBack = (lease?: L): void => {
    if (lease !== undefined && this.#shareSlots.size > 0) this.#leaveShare(lease)
    if (this.#queue.waitingCount > 0) queueMicrotask(() => this.#queue.move())
  }

  /** Returns one of the `free` connections at once, unless there is none or the request must wait for its share. */
  take(free: { take(): L | undefined }, share: Share | undefined): L | undefined {
    const shares = this.#pool.shares?.()
    if (!shares?.appliesTo(share)) return free.take()
    if (shares.isFull(share)) return undefined

    // The place comes first, because the pool calls the application's listeners, which may ask for another connection.
    const leave = shares.enter(share)
    let lease: L | undefined
    try {
      lease = free.take()
      return lease
    } finally {
      if (lease === undefined) leave()
      else this.#shareSlots.set(lease, leave)
    }
  }

  /** Resolves to a connection. Rejects with the pool's error, at the deadline, or with the signal's reason. */
  acquire(wait: ConnectionWait): Promise<L> {
    const { signal, caller, share } = wait
    if (signal?.aborted) return Promise.reject(signal.reason)

    const shares = this.#pool.shares?.()
    if (!shares?.appliesTo(share)) return this.#acquire(wait)

    let leaveShare: Leave | undefined
    const waitForShare: FirstWait = proceed =>
      shares.join(share, caller, leave => {
        leaveShare = leave
        proceed()
      })

    return this.#acquire(wait, waitForShare).then(
      lease => {
        if (leaveShare !== undefined) this.#shareSlots.set(lease, leaveShare)
        return lease
      },
      error => {
        leaveShare?.()
        throw error
      },
    )
  }

  #leaveShare(lease: L): void {
    const leave = this.#shareSlots.get(lease)
    this.#shareSlots.delete(lease)
    leave?.()
  }

  #acquire({ signal, caller, leftMs }: ConnectionWait, firstWait?: FirstWait): Promise<L> {
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined
      let leaveLine: Withdraw | undefined
      let leavePool: Withdraw | undefined
      let leavePlace: Leave | undefined
      let isOver = false
      const end = (error: unknown, lease?: L) => {
        isOver = true
        timer?.cancel()
        signal?.removeEventListener('abort', abort)
        if (lease === undefined) reject(error)
        else resolve(lease)
        leavePlace?.()
      }
      const giveUp = (error: unknown) => {
        leaveLine?.()
        leavePool?.()
        end(error)
      }
      const abort = () => giveUp(signal?.reason)
      const onLate = () => giveUp(this.#pool.timedOut())
      const request = (leave?: Leave) => {
        leaveLine = undefined
        leavePlace = leave
        // The pool calls the application's listeners. One of them may abort the request before it can be withdrawn.
        signal?.removeEventListener('abort', abort)
        leavePool = this.#pool.acquire(end)
        if (isOver) return
        if (signal?.aborted) abort()
        else signal?.addEventListener('abort', abort)
      }
      const waitInLine = (withdraw: Withdraw | undefined) => {
        if (withdraw === undefined) return
        leaveLine = withdraw
        signal?.addEventListener('abort', abort)
        timer ??= this.#pool.deadline?.(onLate) ?? this.#clock.setTimer(onLate, this.#pool.timeoutMs, { keepAlive: true })
      }
      const takeTurn = () => (caller === undefined ? request() : waitInLine(this.#queue.join(caller, this.#hasRoom, request)))

      if (leftMs !== undefined) timer = this.#clock.setTimer(onLate, leftMs, { keepAlive: true })
      if (firstWait === undefined) takeTurn()
      else waitInLine(firstWait(takeTurn))
    })
  }
}
