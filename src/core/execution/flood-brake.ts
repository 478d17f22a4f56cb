/**
 * Slows down one caller's flood. A client who follows each answer with a new request keeps all processors busy, in
 * whatever order Tidemark serves him. Only a lower rate leaves room for the others.
 *
 * A caller floods when more than {@link FLOOD} of his sessions have lacked their first answer for {@link LATELY_MS}.
 *
 * **The danger.** A proxy or a tenant stands for a crowd, and has such a backlog after any stall. A crowd goes on
 * coming at its own rate. Slowed down below that rate, it would never recover. Three rules prevent that:
 *
 * 1. Only requests of one device make a flood. A crowd has many.
 * 2. A caller keeps twice the rate that he has lately had without a backlog.
 * 3. When the backlog is too long to pass within {@link MAX_WAIT_MS}, the rate doubles. A crowd soon gets there,
 *    because its backlog grows. A flood's backlog does not grow: it is the number of its connections.
 *
 * So the brake stops a client that has run wild. A client who poses as a crowd only takes turns (`admission.ts`).
 */

export const FLOOD = 32
export const LATELY_MS = 200
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500
/** A caller's usual rate is the highest that he has had in a period of this length. */
const PERIOD_MS = 500
export const USUAL_FOR_MS = 600_000
/** Timers are late. A slowed caller makes up for this much lost time. */
const CATCH_UP_MS = 1

export class FloodBrake {
  /** Since when the caller has had too many sessions, all of one device. */
  #since = Number.POSITIVE_INFINITY
  #device: string | undefined
  #period = { since: Number.NEGATIVE_INFINITY, sessions: 0, hadBacklog: false }
  #usual = { perMs: 0, at: 0 }
  /** The rate that rule 3 has come to. */
  #neededPerMs = 0
  #nextAt = 0

  /** Notes a new session. With it, `unanswered` sessions of the caller lack their first answer. */
  count(session: { readonly device: string | undefined }, unanswered: number, now: number): void {
    if (now - this.#period.since >= PERIOD_MS) this.#endPeriod(now)
    this.#period.sessions++
    this.#period.hadBacklog ||= unanswered > FLOOD
    const device = unanswered > FLOOD ? session.device : undefined
    if (device === this.#device) return
    this.#device = device
    this.#since = device === undefined ? Number.POSITIVE_INFINITY : now
    this.#neededPerMs = 0
  }

  isOn(unanswered: number, now: number): boolean {
    return unanswered > FLOOD && now - this.#since >= LATELY_MS
  }

  /** Lets one of the `waiting` sessions pass, and returns 0. Or returns how long it must still wait. */
  pass(waiting: number, leastPerMs: number, now: number): number {
    if (now < this.#nextAt) return this.#nextAt - now
    const perMs = Math.max(leastPerMs, 2 * this.#usual.perMs, this.#neededPerMs)
    if (waiting > perMs * MAX_WAIT_MS) this.#neededPerMs = 2 * perMs
    this.#nextAt = Math.max(this.#nextAt, now - CATCH_UP_MS) + 1 / perMs
    return 0
  }

  #endPeriod(now: number): void {
    const { since, sessions, hadBacklog } = this.#period
    const perMs = hadBacklog ? 0 : sessions / PERIOD_MS
    if (perMs >= this.#usual.perMs || (!hadBacklog && now - this.#usual.at > USUAL_FOR_MS)) this.#usual = { perMs, at: since }
    this.#period = { since: now, sessions: 0, hadBacklog: false }
  }
}
