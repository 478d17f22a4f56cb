/** Row locks on a simulated server. */
import type { Timer } from '../../src/core/time/clock.ts'

interface Lock {
  owner: object
  readonly waiting: Waiting[]
}

interface Waiting {
  readonly owner: object
  readonly granted: () => void
  readonly timer: Timer
}

/**
 * The row locks of one server. A transaction that writes a key holds the key's lock until the transaction ends. A
 * transaction that waits too long for a lock fails. This also ends every deadlock.
 */
export class RowLocks {
  readonly #locks = new Map<string, Lock>()
  readonly #after: (ms: number, run: () => void) => Timer
  readonly #timeoutMs: number

  constructor(after: (ms: number, run: () => void) => Timer, timeoutMs: number) {
    this.#after = after
    this.#timeoutMs = timeoutMs
  }

  /**
   * Waits for the lock on `key`. Calls `done(true)` when the transaction `owner` has it, which may be at once. Calls
   * `done(false)` after the time-out.
   */
  acquire(owner: object, key: string, done: (acquired: boolean) => void): void {
    const lock = this.#locks.get(key)
    if (lock === undefined) this.#locks.set(key, { owner, waiting: [] })
    if (lock === undefined || lock.owner === owner) {
      done(true)
      return
    }

    const waiting: Waiting = {
      owner,
      granted: () => done(true),
      timer: this.#after(this.#timeoutMs, () => {
        // A frozen server holds back a timer that has fired. The wait may have ended before that timer runs.
        const at = lock.waiting.indexOf(waiting)
        if (at < 0) return
        lock.waiting.splice(at, 1)
        done(false)
      }),
    }
    lock.waiting.push(waiting)
  }

  /** Releases all locks of the transaction `owner`, and ends its waiting. The next transaction in each queue gets the lock. */
  release(owner: object): void {
    for (const [key, lock] of this.#locks) {
      const at = lock.waiting.findIndex(waiting => waiting.owner === owner)
      if (at >= 0) lock.waiting.splice(at, 1)[0]!.timer.cancel()
      if (lock.owner === owner) this.#pass(key, lock)
    }
  }

  /** Removes all locks and ends all waiting, because the server has stopped. */
  clear(): void {
    for (const { waiting } of this.#locks.values()) for (const { timer } of waiting) timer.cancel()
    this.#locks.clear()
  }

  #pass(key: string, lock: Lock): void {
    const next = lock.waiting.shift()
    if (next === undefined) {
      this.#locks.delete(key)
      return
    }
    lock.owner = next.owner
    next.timer.cancel()
    this.#after(0, next.granted)
  }
}
