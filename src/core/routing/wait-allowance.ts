/**
 * Limits how long a chain of reads with the guarantee `latest` waits for replicas while the primary could serve it.
 *
 * **Why reads wait at all.** After any commit, by anybody, every such read finds the replicas behind for a moment. Without a
 * wait, the primary would get all those reads, besides the position queries.
 *
 * **Why a limit per read is not enough.** Under steady writes each read meets a new commit, so a page of 100 reads would wait
 * 100 times. Instead, an allowance runs down while reads wait, and refills slowly while none does. Any chain therefore waits at
 * most {@link LATEST_WAIT_MS}, plus a quarter of the rest of its time.
 *
 * **Position queries add up too.** Each takes about as long as a quick read, so with the waits a chain of such reads would take
 * more than twice its time on a plain pool. A long chain therefore spends at most half of the rest of its time on both together,
 * and its other reads go to the primary without asking. Slower reads, or other work between them, never reach that limit.
 *
 * **A costly read may wait longer,** for half of its own duration (`read-cost.ts`). That time does not refill the allowance too.
 *
 * **Who has one.** Each HTTP request, session or client of the proxy. All other reads of the process share one, because nothing shows
 * which of them follow each other. Concurrent waits count once, so the limit holds for any chain among them.
 */
import type { Clock } from '../time/clock.ts'

/** The whole allowance, and so the longest single wait. Milliseconds. */
export const LATEST_WAIT_MS = 10
/** What each millisecond without a wait adds. */
const WAIT_REFILL = 0.25
/** A shorter wait would often end before the replica's next poll. Milliseconds. */
const MIN_WAIT_MS = 3
/** The same for waits and position queries together. */
const DELAY_REFILL = 0.5
/** This many reads of a chain always get their position query, so neither a usual page nor one slow query costs replica reads. */
const FREE_QUERIES = 32

/** Time that runs down while anything uses it, and refills while nothing does. */
class Balance {
  readonly #refill: number
  #leftMs = LATEST_WAIT_MS
  #countedAt = Number.NEGATIVE_INFINITY
  #users = 0
  #refillsFrom = Number.NEGATIVE_INFINITY

  constructor(refill: number) {
    this.#refill = refill
  }

  get isInUse(): boolean {
    return this.#users > 0
  }

  /** A late timer leaves a debt. It is limited, because a stalled process has not been waiting for a server. */
  leftMs(now: number): number {
    const passedMs = now - this.#countedAt
    const refillMs = Math.max(0, Math.min(passedMs, now - this.#refillsFrom))
    const leftMs = this.#users > 0 ? this.#leftMs - passedMs : this.#leftMs + refillMs * this.#refill
    this.#leftMs = Math.max(-LATEST_WAIT_MS, Math.min(LATEST_WAIT_MS, leftMs))
    this.#countedAt = now
    return this.#leftMs
  }

  begin(now: number): void {
    this.leftMs(now)
    this.#users++
  }

  end(now: number): void {
    this.leftMs(now)
    this.#users--
  }

  spend(ms: number): void {
    this.#leftMs -= ms
  }

  refillFrom(time: number): void {
    this.#refillsFrom = Math.max(this.#refillsFrom, time)
  }
}

export class WaitAllowance {
  readonly #forWaits = new Balance(WAIT_REFILL)
  readonly #forAllDelays = new Balance(DELAY_REFILL)
  /** The position queries of the present chain. Concurrent ones count once. */
  #queries = 0

  /** How long a read may wait that begins to wait `now`. */
  leftMs(now: number): number {
    const leftMs = this.#forWaits.leftMs(now)
    return leftMs < MIN_WAIT_MS ? 0 : leftMs
  }

  /** Call {@link end} exactly once for this wait, however it ends. */
  begin(now: number): void {
    this.#forWaits.begin(now)
    this.#forAllDelays.begin(now)
  }

  end(now: number): void {
    this.#forWaits.end(now)
    this.#forAllDelays.end(now)
  }

  /** The time from `since` on refills nothing for `durationMs`. */
  skipRefill(since: number, durationMs: number): void {
    this.#forWaits.refillFrom(since + durationMs)
  }

  /** For a dry run: counts a wait that has not happened. Returns false, and counts nothing, if the allowance lacks that time. */
  spend(waitMs: number, now: number): boolean {
    if (waitMs > this.leftMs(now)) return false
    this.#forWaits.spend(waitMs)
    return true
  }

  /** Whether a read that begins `now` may take the time for a position query. */
  allowsQuery(now: number): boolean {
    return this.#queries < FREE_QUERIES || this.#forAllDelays.leftMs(now) > 0
  }

  /** Call {@link endQuery} exactly once for this query. A pause that has refilled the whole allowance has ended the chain. */
  beginQuery(now: number): void {
    if (this.#forAllDelays.leftMs(now) === LATEST_WAIT_MS) this.endChain()
    if (!this.#forAllDelays.isInUse) this.#queries++
    this.#forAllDelays.begin(now)
  }

  endQuery(now: number): void {
    this.#forAllDelays.end(now)
  }

  endChain(): void {
    this.#queries = 0
  }
}

/** Counts a wait that has just begun against `allowance`, if there is one. */
export function whileWaiting<T>(allowance: WaitAllowance | undefined, clock: Clock, waiting: Promise<T>): Promise<T> {
  if (allowance === undefined) return waiting
  allowance.begin(clock.now())
  return waiting.finally(() => allowance.end(clock.now()))
}
