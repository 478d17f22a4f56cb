/** The clock that all code in `src/core` uses. The simulator replaces it by a clock with virtual time. */
// Imported once: each access to the global `performance` would run a getter.
import { performance } from 'node:perf_hooks'
import { inBackground } from '../context/in-background.ts'
import { clearTimeout, setImmediate, setTimeout } from './timers.ts'

/**
 * The only source of time, timers and randomness in Tidemark's core. The simulator replaces this one object and runs the real
 * code on virtual time.
 */
export interface Clock {
  /**
   * Milliseconds on a monotonic clock of this process. Only differences are meaningful. All waits and replication lag are
   * measured with it.
   */
  now(): number
  /** Milliseconds since 1970 by this host's clock, which may be wrong. It is never used to decide whether data is fresh. */
  wallNow(): number
  /**
   * Like the global `setTimeout`. `keepAlive` says that a caller waits for the timer. Without it, the process may exit
   * before the timer fires, and the callback runs in no caller's session or trace.
   */
  setTimer(callback: () => void, delayMs: number, options?: { readonly keepAlive?: boolean }): Timer
  /** Like `setImmediate`. Without this method, sessions never wait for a turn of the event loop. */
  afterTurn?(callback: () => void): void
  /** A uniformly distributed random number in [0, 1). */
  random(): number
}

/** A timer that {@link Clock.setTimer} has started. */
export interface Timer {
  /** Prevents the callback from being called. May be called repeatedly. */
  cancel(): void
}

/** The real clock of this process. */
export const systemClock: Clock = {
  now: () => performance.now(),
  wallNow: () => Date.now(),
  setTimer(callback, delayMs, options) {
    const handle =
      options?.keepAlive === true ? setTimeout(callback, delayMs) : inBackground(() => setTimeout(callback, delayMs).unref())
    return { cancel: () => clearTimeout(handle) }
  },
  afterTurn: setImmediate,
  random: () => Math.random(),
}
