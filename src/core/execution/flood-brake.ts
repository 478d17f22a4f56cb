/**
 * Slows down one caller's flood, if the operator has given `floodPerSecond`. A client who follows each answer with a
 * new request keeps all processors busy, in whatever order Tidemark serves him. Only a lower rate leaves room for the
 * others.
 *
 * A caller floods when his backlog has been more than {@link FLOOD} sessions for {@link LATELY_MS}. The backlog is the
 * sessions that wait, or have just gone on. Slow statements are no part of it: they keep no processor here busy.
 *
 * A busy service, or a crowd behind a proxy, has such a backlog, too. Only the operator knows which rate is wanted. So
 * there is no default.
 */

export const FLOOD = 32
export const LATELY_MS = 200
/** Timers are late. A slowed caller makes up for this much lost time. */
const LATE_TIMER_MS = 1

/** The sessions that went on within half of {@link LATELY_MS}. */
export interface Batch {
  readonly since: number
  unanswered: number
}

const NO_BATCH: Batch = Object.freeze({ since: Number.NEGATIVE_INFINITY, unanswered: 0 })

export class FloodBrake {
  /** Since when the caller has had too many sessions. */
  #since = Number.POSITIVE_INFINITY
  #newest = NO_BATCH
  #before = NO_BATCH
  #nextAt = 0

  /** Notes a new session. `waiting` others of the caller wait. */
  count(waiting: number, now: number): void {
    this.#since = this.#backlog(waiting, now) + 1 > FLOOD ? Math.min(this.#since, now) : Number.POSITIVE_INFINITY
  }

  /** Notes that a session goes on. When it is answered, take it from the batch's `unanswered`. */
  goesOn(now: number): Batch {
    if (now - this.#newest.since >= LATELY_MS / 2) {
      this.#before = this.#newest
      this.#newest = { since: now, unanswered: 0 }
    }
    this.#newest.unanswered++
    return this.#newest
  }

  isOn(waiting: number, now: number): boolean {
    return now - this.#since >= LATELY_MS && this.#backlog(waiting, now) > FLOOD
  }

  /** Lets one session pass, and returns 0. Or returns how long it must still wait. */
  pass(perMs: number, now: number): number {
    if (now < this.#nextAt) return this.#nextAt - now
    this.#nextAt = Math.max(this.#nextAt, now - LATE_TIMER_MS) + 1 / perMs
    return 0
  }

  #backlog(waiting: number, now: number): number {
    return waiting + ifRecent(this.#newest, now) + ifRecent(this.#before, now)
  }
}

function ifRecent({ since, unanswered }: Batch, now: number): number {
  return now - since < LATELY_MS ? unanswered : 0
}
