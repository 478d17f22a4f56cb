/**
 * Limits how many reads use the primary at the same time. When the primary is full, reads wait for their turn
 * instead of failing.
 *
 * **No caller can take all places.** A caller is a user, or a client's address when no user is known. A caller gets
 * another place only while more places are free than the caller has. So a single caller has at most half of them, two
 * callers have a third each, and the last free place goes only to a caller that has none. A free place goes to the
 * caller with the fewest places. Each caller's reads keep their order.
 *
 * **Writes do not wait behind reads.** A slow read needs a connection of its own, and a pool has few. If reads
 * took all of them, a write would have to wait for a slow read to end. So slow reads have a second limit: one
 * connection fewer than the pool has. A pool with a single connection cannot spare one. Then reads use it one
 * at a time, and a write waits for one read at most. Quick reads that share connections do not count. They are
 * answered soon, and they give the connection up when another statement waits for one.
 *
 * **No read waits here for a transaction.** The application may wait for a read before it ends its transaction.
 * If that read waited for the transaction's place, neither would ever end. So a transaction keeps no place:
 *
 * - A transaction that may write never takes a place.
 * - A transaction that only reads gives its place back as soon as it has its connection (see `Node.connectionsFor`).
 *
 * Only single reads keep a place until the server has answered. The server may let such a read wait for a lock
 * that a transaction holds. Then the reads behind it wait, too, but no longer than `turnMs`.
 */
import type { Clock } from '../support/clock.js'

/**
 * Who a read runs for: a user, a client's address or a session. Callers take turns on the primary. Objects are
 * compared by identity.
 */
export type Caller = object | string

/** Gives a read's place on the primary back. Call it once. */
export type Leave = () => void

/** The limits that apply to one read. */
export interface Limits {
  /** The greatest number of reads on the primary at the same time. */
  readonly reads: number
  /**
   * The greatest number of connections that all reads together may hold, if each needs one for itself. `undefined`: this
   * limit does not apply, because the read is quick and shares a connection with other reads.
   */
  readonly connections: number | undefined
}

/** A read that waits for a place. */
interface Waiting {
  readonly limits: Limits
  readonly enter: () => void
}

/**
 * Whether a caller may have one more place on the primary, for one more read at the same time. `own` of the
 * `taken` places are the caller's; `limit` is the number of all places.
 */
export function hasRoom(taken: number, own: number, limit: number): boolean {
  return taken < limit && (own === 0 || own < limit - taken)
}

/** Counts the taken places, in total and for each caller. */
class Places {
  taken = 0
  readonly #by = new Map<Caller, number>()

  takenBy(caller: Caller): number {
    return this.#by.get(caller) ?? 0
  }

  take(caller: Caller): void {
    this.taken++
    this.#by.set(caller, this.takenBy(caller) + 1)
  }

  giveBack(caller: Caller): void {
    this.taken--
    const left = this.takenBy(caller) - 1
    if (left > 0) this.#by.set(caller, left)
    else this.#by.delete(caller)
  }

  hasRoom(caller: Caller, limit: number): boolean {
    return hasRoom(this.taken, this.takenBy(caller), limit)
  }
}

/** Decides which reads may use the primary now, and which wait for their turn. See the top of this file for the rules. */
export class Turns {
  readonly #clock: Clock
  /** All reads on the primary. */
  readonly #reads = new Places()
  /** The reads on the primary that need a connection of their own. */
  readonly #connections = new Places()
  /** The waiting reads of each caller. A caller that has just got a place moves to the end, so that callers take turns. */
  readonly #waiting = new Map<Caller, Waiting[]>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** How many reads are on the primary. */
  get taken(): number {
    return this.#reads.taken
  }

  takenBy(caller: Caller): number {
    return this.#reads.takenBy(caller)
  }

  /**
   * Whether the caller may use one more of the primary's connections for a slow read. `connections` limits how
   * many all callers use. `undefined`: the read needs no connection of its own, so the result is `true`.
   */
  hasConnection(caller: Caller, connections: number | undefined): boolean {
    return connections === undefined || this.#connections.hasRoom(caller, connections)
  }

  /** Takes a place without checking the limits. */
  enter(caller: Caller, needsConnection: boolean): Leave {
    this.#reads.take(caller)
    if (needsConnection) this.#connections.take(caller)
    return () => {
      this.#reads.giveBack(caller)
      if (needsConnection) this.#connections.giveBack(caller)
      if (this.#waiting.size > 0) this.#next()
    }
  }

  /**
   * Waits for a place on the primary. Resolves to a function that gives the place back, or to `undefined` when
   * there was no place within `budgetMs`. Rejects only when `signal` aborts.
   */
  wait(caller: Caller, limits: Limits, budgetMs: number, signal?: AbortSignal): Promise<Leave | undefined> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (budgetMs <= 0) return Promise.resolve(undefined)
    const needsConnection = limits.connections !== undefined
    if (this.#hasRoom(caller, limits)) return Promise.resolve(this.enter(caller, needsConnection))
    return new Promise((resolve, reject) => {
      const waiting: Waiting = {
        limits,
        enter: () => {
          leave()
          resolve(this.enter(caller, needsConnection))
        },
      }
      const onAbort = () => {
        leave()
        reject(signal?.reason)
      }
      const timer = this.#clock.setTimer(
        () => {
          leave()
          resolve(undefined)
        },
        budgetMs,
        { keepAlive: true },
      )
      const leave = () => {
        timer.cancel()
        signal?.removeEventListener('abort', onAbort)
        this.#remove(caller, waiting)
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      const ofCaller = this.#waiting.get(caller)
      if (ofCaller === undefined) this.#waiting.set(caller, [waiting])
      else ofCaller.push(waiting)
    })
  }

  #hasRoom(caller: Caller, { reads, connections }: Limits): boolean {
    return this.#reads.hasRoom(caller, reads) && this.hasConnection(caller, connections)
  }

  /** Gives free places to waiting reads. */
  #next(): void {
    for (let next = this.#mostDeserving(); next !== undefined; next = this.#mostDeserving()) {
      const [caller, waiting] = next
      waiting.enter()
      const others = this.#waiting.get(caller)
      if (others === undefined) continue
      this.#waiting.delete(caller)
      this.#waiting.set(caller, others)
    }
  }

  /**
   * The waiting read that gets the next free place on the primary. It belongs to the caller (a user, a client's address
   * or a session) that has the fewest places. `undefined` when no waiting read may have a place.
   */
  #mostDeserving(): readonly [Caller, Waiting] | undefined {
    let best: readonly [Caller, Waiting] | undefined
    let fewest = Number.POSITIVE_INFINITY
    for (const [caller, ofCaller] of this.#waiting) {
      const own = this.takenBy(caller)
      if (own >= fewest) continue
      const next = this.#nextOf(caller, ofCaller)
      if (next === undefined) continue
      best = [caller, next]
      fewest = own
      if (own === 0) break
    }
    return best
  }

  /**
   * The caller's next read to get a place on the primary: the one that has waited longest. If that read needs a
   * connection and none is free, the first one that needs none.
   */
  #nextOf(caller: Caller, waiting: readonly Waiting[]): Waiting | undefined {
    const [first] = waiting
    const next = this.hasConnection(caller, first!.limits.connections)
      ? first
      : waiting.find(({ limits }) => limits.connections === undefined)
    return next !== undefined && this.#hasRoom(caller, next.limits) ? next : undefined
  }

  #remove(caller: Caller, waiting: Waiting): void {
    const ofCaller = this.#waiting.get(caller)
    const at = ofCaller?.indexOf(waiting) ?? -1
    if (ofCaller === undefined || at < 0) return
    ofCaller.splice(at, 1)
    if (ofCaller.length === 0) this.#waiting.delete(caller)
  }
}
