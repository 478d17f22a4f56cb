/**
 * Estimates how long a statement keeps a server busy, and so how long it is worth waiting for a replica. A few costly reads make
 * most of the primary's load. The estimate only routes: it never decides what a read may see.
 *
 * **The danger.** An estimate that is too high makes quick reads wait. So it is a lower bound:
 *
 * - Any run lowers it at once. A statement whose cost depends on its values therefore counts as cheap.
 * - Only two watched runs in a row raise it, and they never overlap. One lock delays only one of them, however many reads it holds.
 * - A watched run counts only for as long as the event loop has read its sockets without finding the answer. A blocked or busy
 *   process gets its answers late, which says nothing about the server.
 */
import type { Node } from '../node/node.ts'
import { recentLeast } from '../node/recent-least.ts'
import type { Clock, Timer } from '../time/clock.ts'

/** A read may wait for this share of its own duration, besides its allowance (`wait-allowance.ts`). */
export const WAIT_SHARE = 0.5
const MAX_WAIT_MS = 1_000
/** A watched run is checked after this time, and again whenever its time has grown by {@link STEP_SHARE}. */
const MIN_STEP_MS = 2
const STEP_SHARE = 0.2
/** After a watched run that was no slower than the estimate, the statement is not watched for this long. */
const PAUSE_MS = 250
/** A watched run that has not ended by then no longer keeps others from being watched. */
const ABANDONED_MS = 600_000

/** One execution of a statement. */
export interface Run {
  /** Call it when the answer has arrived, or the read has failed. Further calls do nothing. */
  end(isAnswered: boolean): void
}

const byShape = new WeakMap<object, ReadCost>()

export class ReadCost {
  /** The expected duration beyond the round trip, in milliseconds. 0 until it is known. */
  ms = 0
  /** The duration of the last run. It may include delays of this process. */
  #lastMs = Number.POSITIVE_INFINITY
  /** The least duration of the last watched run, and of all runs since. */
  #provenMs = 0
  #watchesFrom = Number.NEGATIVE_INFINITY
  /** The least recent duration that {@link savedBy} has seen, with the round trip. */
  #leastMs = Number.POSITIVE_INFINITY

  /** `shape` stands for all texts that differ only in their values. */
  static of(shape: object): ReadCost {
    return byShape.getOrInsertComputed(shape, newCost)
  }

  /** How long a read may wait for a replica without using its allowance. Timers cannot do less than a millisecond. */
  get waitMs(): number {
    return Math.min(MAX_WAIT_MS, Math.floor(this.ms * WAIT_SHARE))
  }

  /** Call it when the statement is sent to `node`. The usual run sets no timer. */
  begin(clock: Clock, node: Node): Run {
    const now = clock.now()
    const mayRise = this.#lastMs > nextStepAfter(this.ms) && this.waitMs < MAX_WAIT_MS
    const dueAt = now + node.health.latencyMs
    const isWatched = mayRise && now >= this.#watchesFrom && Number.isFinite(dueAt)
    if (isWatched) this.#watchesFrom = now + ABANDONED_MS
    return new TimedRun(this, clock, dueAt, isWatched)
  }

  /**
   * `replica` has answered a run after `durationMs`. Returns how much time that has saved the primary, at least. Unlike {@link ms}, it
   * also sees fractions of a millisecond. The round trip does not count, since the read has cost a position query instead.
   */
  savedBy(replica: Node, durationMs: number): number {
    this.#leastMs = recentLeast(this.#leastMs, durationMs)
    return Math.max(this.ms, this.#leastMs - replica.health.leastLatencyMs)
  }

  /** @internal A run has been answered. */
  noteRun(tookMs: number): void {
    this.#lastMs = tookMs
    this.#provenMs = Math.min(this.#provenMs, tookMs)
    this.ms = Math.min(this.ms, tookMs)
  }

  /** @internal A watched run has ended. `provenMs` is `undefined` if it has failed. */
  noteWatched(provenMs: number | undefined, now: number): void {
    this.#watchesFrom = provenMs !== undefined && provenMs > this.ms ? now : now + PAUSE_MS
    if (provenMs === undefined) return

    this.ms = Math.max(this.ms, Math.min(this.#provenMs, provenMs))
    this.#provenMs = provenMs
  }
}

class TimedRun implements Run {
  readonly #cost: ReadCost
  readonly #clock: Clock
  /** When the answer to an empty statement would arrive. */
  readonly #dueAt: number
  /** Set if the run is watched. */
  #timer: Timer | undefined
  #provenMs = 0
  #hasEnded = false

  constructor(cost: ReadCost, clock: Clock, dueAt: number, isWatched: boolean) {
    this.#cost = cost
    this.#clock = clock
    this.#dueAt = dueAt
    if (isWatched) this.#checkLater()
  }

  end(isAnswered: boolean): void {
    if (this.#hasEnded) return
    this.#hasEnded = true

    const now = this.#clock.now()
    if (isAnswered) this.#cost.noteRun(Math.max(0, now - this.#dueAt))
    if (this.#timer === undefined) return
    this.#timer.cancel()
    this.#cost.noteWatched(isAnswered ? this.#provenMs : undefined, now)
  }

  #checkLater(): void {
    const delayMs = this.#dueAt + nextStepAfter(this.#provenMs) - this.#clock.now()
    this.#timer = this.#clock.setTimer(() => this.#check(), Math.max(1, Math.ceil(delayMs)))
  }

  /** Node runs timers before it reads its sockets, so only the end of this turn shows that no answer was there by now. */
  #check(): void {
    const elapsedMs = this.#clock.now() - this.#dueAt
    const prove = () => {
      if (this.#hasEnded) return
      this.#provenMs = Math.max(0, elapsedMs)
      if (elapsedMs * WAIT_SHARE < MAX_WAIT_MS) this.#checkLater()
    }

    if (this.#clock.afterTurn === undefined) prove()
    else this.#clock.afterTurn(prove)
  }
}

const newCost = () => new ReadCost()

function nextStepAfter(ms: number): number {
  return ms + Math.max(MIN_STEP_MS, ms * STEP_SHARE)
}
