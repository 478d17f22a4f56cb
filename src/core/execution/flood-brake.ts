/**
 * Slows down one caller's flood. A client who follows each answer with a new request keeps all processors busy, in
 * whatever order Tidemark serves him. Only a lower rate leaves room for the others.
 *
 * A caller floods when his backlog has been more than {@link FLOOD} sessions for {@link LATELY_MS}. The backlog is the
 * sessions that wait, or have just gone on. Slow statements are no part of it: they keep no processor here busy.
 *
 * **The danger.** A proxy, a tenant or a service stands for a crowd, and has such a backlog after any stall. A crowd
 * goes on coming at its own rate. Slowed down below that rate, it would never recover. Four rules guard against that:
 *
 * 1. Only requests of one device make a flood. Most crowds have many.
 * 2. A caller keeps twice the rate that he has lately had without a backlog.
 * 3. A new process is slow, and knows no rates. A caller who gets a backlog there has {@link CATCH_UP_AT_START_MS}.
 * 4. When the backlog is too long to pass within {@link MAX_WAIT_MS}, the rate doubles. A crowd soon gets there,
 *    because its backlog grows. A flood's backlog does not grow: it is the number of its connections.
 *
 * So the brake stops a client that has run wild. A client who poses as a crowd only takes turns (`admission.ts`).
 */

export const FLOOD = 32
export const LATELY_MS = 200
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500
export const CATCH_UP_AT_START_MS = 30_000
/** A caller's usual rate is the highest that he has had in a period of this length. */
const PERIOD_MS = 500
export const USUAL_FOR_MS = 600_000
/** Timers are late. A slowed caller makes up for this much lost time. */
const LATE_TIMER_MS = 1

/** The sessions that went on within half of {@link LATELY_MS}. */
export interface Batch {
  readonly since: number
  unanswered: number
}

const NO_BATCH: Batch = Object.freeze({ since: Number.NEGATIVE_INFINITY, unanswered: 0 })

export class FloodBrake {
  /** Since when the caller has had too many sessions, all of one device. */
  #since = Number.POSITIVE_INFINITY
  #device: string | undefined
  #newest = NO_BATCH
  #before = NO_BATCH
  #period = { since: Number.NEGATIVE_INFINITY, sessions: 0, hadBacklog: false }
  #usual = { perMs: 0, at: 0 }
  #sparedUntil = Number.NEGATIVE_INFINITY
  /** The rate that rule 4 has come to. */
  #neededPerMs = 0
  #nextAt = 0

  /** Notes a new session. `waiting` others of the caller wait. `isAtStart`: the process is new. */
  count(session: { readonly device: string | undefined }, waiting: number, isAtStart: boolean, now: number): void {
    const hasBacklog = this.#backlog(waiting, now) + 1 > FLOOD
    if (now - this.#period.since >= PERIOD_MS) this.#endPeriod(now)
    this.#period.sessions++
    this.#period.hadBacklog ||= hasBacklog
    if (hasBacklog && isAtStart) this.#sparedUntil = now + CATCH_UP_AT_START_MS
    const device = hasBacklog && now >= this.#sparedUntil ? session.device : undefined
    if (device === this.#device) return
    this.#device = device
    this.#since = device === undefined ? Number.POSITIVE_INFINITY : now
    this.#neededPerMs = 0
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

  /** Lets one of the `waiting` sessions pass, and returns 0. Or returns how long it must still wait. */
  pass(waiting: number, leastPerMs: number, now: number): number {
    if (now < this.#nextAt) return this.#nextAt - now
    const perMs = Math.max(leastPerMs, 2 * this.#usual.perMs, this.#neededPerMs)
    if (waiting > perMs * MAX_WAIT_MS) this.#neededPerMs = 2 * perMs
    this.#nextAt = Math.max(this.#nextAt, now - LATE_TIMER_MS) + 1 / perMs
    return 0
  }

  #backlog(waiting: number, now: number): number {
    return waiting + ifRecent(this.#newest, now) + ifRecent(this.#before, now)
  }

  #endPeriod(now: number): void {
    const { since, sessions, hadBacklog } = this.#period
    const perMs = sessions / PERIOD_MS
    if (!hadBacklog && (perMs >= this.#usual.perMs || now - this.#usual.at > USUAL_FOR_MS)) this.#usual = { perMs, at: since }
    this.#period = { since: now, sessions: 0, hadBacklog: false }
  }
}

function ifRecent({ since, unanswered }: Batch, now: number): number {
  return now - since < LATELY_MS ? unanswered : 0
}
