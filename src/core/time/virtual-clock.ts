/** Virtual time for the simulator and for tests. */
import type { Clock, Timer } from './clock.ts'

interface PendingTimer {
  readonly at: number
  readonly callback: () => void
}

/**
 * A clock for the simulator and for tests. Its time moves only when {@link advance} is called. Timers fire in
 * the order of their times; timers for the same time fire in the order of their creation. The seed determines
 * the random numbers.
 *
 */
export class VirtualClock implements Clock {
  /** `wallNow()` minus `now()`. Set it to simulate hosts whose clocks disagree. Milliseconds. */
  wallOffsetMs = 1_700_000_000_000
  #now = 0
  #randomState: number
  /** Sorted by the time at which they fire. */
  readonly #timers: PendingTimer[] = []

  constructor(seed = 1) {
    this.#randomState = seed
  }

  now(): number {
    return this.#now
  }

  wallNow(): number {
    return Math.floor(this.wallOffsetMs + this.#now)
  }

  setTimer(callback: () => void, delayMs: number): Timer {
    const timer = { at: this.#now + Math.max(0, delayMs), callback }
    this.#timers.splice(this.#timers.findLastIndex(other => other.at <= timer.at) + 1, 0, timer)
    return {
      cancel: () => {
        const index = this.#timers.indexOf(timer)
        if (index >= 0) this.#timers.splice(index, 1)
      },
    }
  }

  /** The Mulberry32 generator: small and fast, but not for secrets. */
  random(): number {
    this.#randomState = (this.#randomState + 0x6d2b79f5) | 0
    let mixed = Math.imul(this.#randomState ^ (this.#randomState >>> 15), this.#randomState | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32
  }

  /** How many timers have neither fired nor been cancelled. */
  get pendingTimers(): number {
    return this.#timers.length
  }

  /**
   * Moves the time forward by `ms` and fires the timers that are due. After each timer, and at the end, it
   * waits until no promise callback is left to run.
   */
  async advance(ms: number): Promise<void> {
    const until = this.#now + ms
    await settled()
    for (let next = this.#timers[0]; next !== undefined && next.at <= until; next = this.#timers[0]) {
      this.#timers.shift()
      this.#now = next.at
      next.callback()
      await settled()
    }
    this.#now = until
  }
}

/** Resolves in the next turn of the event loop, when all pending promise callbacks have run. */
function settled(): Promise<void> {
  return new Promise(resolve => setImmediate(resolve))
}
