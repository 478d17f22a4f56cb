/**
 * Limits how long a chain of reads with the guarantee `latest` waits for replicas while the primary could serve it.
 *
 * **Why reads wait at all.** After any commit, by anybody, every such read finds the replicas behind for a moment. Without a
 * wait, the primary would get all those reads, besides the position queries.
 *
 * **Why a limit per read is not enough.** Under steady writes each read meets a new commit, so a page of 100 reads would wait
 * 100 times. Instead, an allowance runs down while reads wait, and refills slowly while none does. Any chain therefore waits at
 * most {@link LATEST_WAIT_MS}, plus {@link REFILL} of the rest of its time.
 *
 * **Who has one.** Each request, session or client of the proxy. All other reads of the process share one, because nothing shows
 * which of them follow each other. Concurrent waits count once, so the limit holds for any chain among them.
 */
import type { Clock } from '../support/clock.js'

/** The whole allowance, and so the longest single wait. Milliseconds. */
export const LATEST_WAIT_MS = 10
/** What each millisecond without a wait adds. */
const REFILL = 0.25
/** A shorter wait would often end before the replica's next poll. Milliseconds. */
const MIN_WAIT_MS = 3

export class WaitAllowance {
  #leftMs = LATEST_WAIT_MS
  #countedAt = Number.NEGATIVE_INFINITY
  #waits = 0

  /** How long a read may wait that begins to wait `now`. */
  leftMs(now: number): number {
    this.#count(now)
    return this.#leftMs < MIN_WAIT_MS ? 0 : this.#leftMs
  }

  /** Call {@link end} exactly once for this wait, however it ends. */
  begin(now: number): void {
    this.#count(now)
    this.#waits++
  }

  end(now: number): void {
    this.#count(now)
    this.#waits--
  }

  /** For a dry run: counts a wait that has not happened. Returns false, and counts nothing, if the allowance lacks that time. */
  spend(waitMs: number, now: number): boolean {
    if (waitMs > this.leftMs(now)) return false
    this.#leftMs -= waitMs
    return true
  }

  /** A late timer leaves a debt. It is limited, because a stalled process has not been waiting for a replica. */
  #count(now: number): void {
    const passedMs = now - this.#countedAt
    const leftMs = this.#waits > 0 ? this.#leftMs - passedMs : this.#leftMs + passedMs * REFILL
    this.#leftMs = Math.max(-LATEST_WAIT_MS, Math.min(LATEST_WAIT_MS, leftMs))
    this.#countedAt = now
  }
}

/** Counts a wait that has just begun against `allowance`, if there is one. */
export function whileWaiting<T>(allowance: WaitAllowance | undefined, clock: Clock, waiting: Promise<T>): Promise<T> {
  if (allowance === undefined) return waiting
  allowance.begin(clock.now())
  return waiting.finally(() => allowance.end(clock.now()))
}
