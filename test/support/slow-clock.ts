import { type Clock, systemClock } from '../../src/core/time/clock.ts'

const SLOWER = 10

/**
 * For tests that need a read by a recent position. By the real clock, a stall of a second can end the reader's lease, and it
 * reads as with `latest`. Here everything ages more slowly. Timers keep their pace, or the server would end the idle entry.
 */
export const slowClock: Clock = {
  ...systemClock,
  now: () => systemClock.now() / SLOWER,
  wallNow: () => Math.floor(performance.timeOrigin + systemClock.now() / SLOWER),
}
