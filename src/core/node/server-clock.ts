/**
 * What is known of a server's wall clock, as its offset from this process's monotonic clock.
 *
 * The server reads its clock after a query was sent and before the answer has arrived, so each answer gives a lower and an upper
 * bound. A slow answer gives wide bounds, never wrong ones. The narrowest are kept, and widen with their age.
 */
import type { Observation } from '../position/timeline.ts'

/** How much two clocks may drift apart per millisecond. NTP slews a clock by at most this much. */
const MAX_DRIFT = 0.0005

export class ServerClock {
  #least = Number.NEGATIVE_INFINITY
  #most = Number.POSITIVE_INFINITY
  #notedAt = 0

  /** A lower bound on the offset at the time `now`, in milliseconds. */
  leastOffset(now: number): number {
    return this.#least - this.#driftAt(now)
  }

  /** An upper bound on the offset at the time `now`, in milliseconds. */
  mostOffset(now: number): number {
    return this.#most + this.#driftAt(now)
  }

  note({ wallClockMs, sentAt, receivedAt }: Observation): void {
    if (wallClockMs === undefined) return

    const least = Math.max(wallClockMs - receivedAt, this.leastOffset(receivedAt))
    const most = Math.min(wallClockMs - sentAt, this.mostOffset(receivedAt))
    // Bounds that contradict each other show that a clock was set, so only the new answer counts.
    const wasSet = least > most
    this.#least = wasSet ? wallClockMs - receivedAt : least
    this.#most = wasSet ? wallClockMs - sentAt : most
    this.#notedAt = receivedAt
  }

  /** By how many milliseconds this clock is certainly ahead of `other`. Negative: behind. 0: they may agree. */
  skewFrom(other: ServerClock, now: number): number {
    const aheadMs = this.leastOffset(now) - other.mostOffset(now)
    const behindMs = other.leastOffset(now) - this.mostOffset(now)
    if (aheadMs > 0) return aheadMs
    return behindMs > 0 ? -behindMs : 0
  }

  #driftAt(now: number): number {
    return Math.abs(now - this.#notedAt) * MAX_DRIFT
  }
}
