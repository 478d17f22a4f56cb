/**
 * The queue in which callers wait for anything that is scarce (rule 7 in `ARCHITECTURE.md`).
 *
 * In the order of arrival, one client with 80 requests would put all of them before everybody else. So each caller has
 * a line of its own, which keeps its order. A free place goes to the caller who has the fewest. Among equals, the one
 * who was served last comes last.
 *
 * The queue does not know what a place is, or how many there are. Each request brings that rule: see {@link HasRoom}.
 *
 * **Read in this order:** this file, `pool-turns.ts` for connections, `admission.ts` for the event loop.
 */
import type { Clock } from '../time/clock.ts'

/** Who a statement runs for: a user, a client's address or a session. Objects are compared by identity. */
export type Caller = object | string

/** Frees the slot. Further calls do nothing. */
export type Leave = () => void

/** Whether a request may have a place now. `own` of the `taken` places are its caller's. It must change nothing. */
export type HasRoom = (taken: number, own: number) => boolean

/**
 * A rule by which no caller can take all of `limit` places: it gets one more only while more are free than it has. So
 * one caller has at most half of them, two have a third each, and the last place goes only to a caller who has none.
 */
export function hasFairShare(taken: number, own: number, limit: number): boolean {
  return own < limit - taken
}

interface Request {
  readonly hasRoom: HasRoom
  readonly onTurn: (leave: Leave) => void
}

export class FairQueue {
  /** How many places are taken. */
  taken = 0
  /** How many requests wait. */
  waitingCount = 0
  readonly #clock: Clock
  readonly #places = new Map<Caller, number>()
  /** No line is empty. A caller who has just got a place moves to the end. */
  readonly #lines = new Map<Caller, Request[]>()
  #isMoving = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The callers who have a request that waits. */
  get waitingCallers(): Iterable<Caller> {
    return this.#lines.keys()
  }

  takenBy(caller: Caller): number {
    return this.#places.get(caller) ?? 0
  }

  waitingOf(caller: Caller): number {
    return this.#lines.get(caller)?.length ?? 0
  }

  /** Takes a place at once, by no rule. */
  enter(caller: Caller): Leave {
    this.taken++
    this.#places.set(caller, this.takenBy(caller) + 1)
    let hasLeft = false
    return () => {
      if (hasLeft) return
      hasLeft = true
      this.taken--
      const left = this.takenBy(caller) - 1
      if (left > 0) this.#places.set(caller, left)
      else this.#places.delete(caller)
      this.move()
    }
  }

  /**
   * Calls `onTurn` when the request has its place. If that is at once, returns `undefined`. Otherwise returns a function
   * that withdraws the request, if it still waits. There is no deadline: see {@link wait}.
   */
  join(caller: Caller, hasRoom: HasRoom, onTurn: (leave: Leave) => void): (() => void) | undefined {
    const line = this.#lines.get(caller)
    if (line === undefined && hasRoom(this.taken, this.takenBy(caller))) return void onTurn(this.enter(caller))

    const request = { hasRoom, onTurn }
    if (line === undefined) this.#lines.set(caller, [request])
    else line.push(request)
    this.waitingCount++
    return () => {
      const present = this.#lines.get(caller) ?? []
      const at = present.indexOf(request)
      if (at < 0) return
      present.splice(at, 1)
      this.waitingCount--
      if (present.length === 0) this.#lines.delete(caller)
    }
  }

  /** Resolves to a place, or to `undefined` when there was none within `budgetMs`. Rejects only when `signal` aborts. */
  wait(caller: Caller, hasRoom: HasRoom, budgetMs: number, signal?: AbortSignal): Promise<Leave | undefined> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (budgetMs <= 0) return Promise.resolve(undefined)

    return new Promise((resolve, reject) => {
      let stopWatch: (() => void) | undefined
      const withdraw = this.join(caller, hasRoom, leave => {
        stopWatch?.()
        resolve(leave)
      })
      if (withdraw === undefined) return
      const giveUp = () => {
        stopWatch!()
        withdraw()
        if (signal?.aborted) reject(signal.reason)
        else resolve(undefined)
      }
      const timer = this.#clock.setTimer(giveUp, budgetMs, { keepAlive: true })
      signal?.addEventListener('abort', giveUp)
      stopWatch = () => {
        timer.cancel()
        signal?.removeEventListener('abort', giveUp)
      }
    })
  }

  /** Gives places to the requests that may have one now. Call it when a rule may allow more, although nobody has left. */
  move(): void {
    // A request may leave within `onTurn`, as each does at a closed pool. A long line must not overflow the stack then.
    if (this.#isMoving || this.waitingCount === 0) return
    this.#isMoving = true
    try {
      for (let caller = this.#next(); caller !== undefined; caller = this.#next()) {
        const line = this.#lines.get(caller)!
        const { onTurn } = line.shift()!
        this.waitingCount--
        this.#lines.delete(caller)
        if (line.length > 0) this.#lines.set(caller, line)
        onTurn(this.enter(caller))
      }
    } finally {
      this.#isMoving = false
    }
  }

  /** Of the callers whose first request may have a place, the one with the fewest places. */
  #next(): Caller | undefined {
    let best: Caller | undefined
    let fewest = Number.POSITIVE_INFINITY
    for (const [caller, line] of this.#lines) {
      const own = this.takenBy(caller)
      if (own >= fewest || !line[0]!.hasRoom(this.taken, own)) continue
      if (own === 0) return caller
      best = caller
      fewest = own
    }
    return best
  }
}
