/**
 * Slows down one caller's flood, if the operator has given `floodPerSecond`. A client that follows each answer with a
 * new request keeps all processors busy, in whatever order Tidemark serves it. Only a lower rate leaves room for the
 * others. The client's line moves at that rate, or half as fast as all other callers together if that is more. This lasts only
 * while the others are busy enough to gain from it.
 *
 * A caller floods when its backlog has been more than {@link FLOOD} sessions for {@link LATELY_MS}. The backlog is the
 * sessions that wait, or have just gone on. Slow statements are no part of it: they keep no processor here busy.
 *
 * A busy service, or a crowd behind a proxy, has such a backlog, too. Only the operator knows which rate is wanted. So
 * there is no default.
 */
import type { OperatorLog } from '../events/operator-log.ts'
import { RecentMap } from '../support/recent-map.ts'
import type { Caller, FairQueue, Leave } from './fair-queue.ts'

export const FLOOD = 32
export const LATELY_MS = 200
/** Timers are late. A slowed caller makes up for this much lost time. */
const LATE_TIMER_MS = 1
/** A flood is slowed down while all others together begin at least 50 sessions a second. */
const BUSY_PER_MS = 0.05
const MAX_CALLERS = 2_000
const WARN_AGAIN_MS = 60_000

export interface BrakeOptions {
  /** See the option of this name in `DatabaseConfig`. */
  readonly floodPerSecond: number
  readonly log: OperatorLog
}

/** The pace of one caller. */
class Pace {
  floodsSince = Number.POSITIVE_INFINITY
  nextAt = 0
  /** The unanswered sessions that have just gone on, oldest first. */
  readonly recent = new Set<{ readonly at: number }>()
}

export class FloodBrake {
  readonly #options: BrakeOptions
  readonly #queue: FairQueue
  readonly #paces = new RecentMap<Caller, Pace>(MAX_CALLERS)
  /** The rate of sessions that began without a wait: a moving average, and when it was taken. */
  #others = { perMs: 0, at: Number.NEGATIVE_INFINITY }

  constructor(options: BrakeOptions, queue: FairQueue) {
    this.#options = options
    this.#queue = queue
  }

  /** Notes a new session, before it joins the queue. */
  count(caller: string, mustWait: boolean, now: number): void {
    const pace = this.#paceOf(caller)
    pace.floodsSince = this.#backlog(caller, now) + 1 > FLOOD ? Math.min(pace.floodsSince, now) : Number.POSITIVE_INFINITY
    if (!mustWait) this.#others = { perMs: this.#othersPerMs(now) + 1 / LATELY_MS, at: now }
  }

  /** How long the caller's next session must still wait. */
  pauseMs(caller: Caller, now: number): number {
    return this.#isSlowed(caller, now) ? Math.max(0, this.#paceOf(caller).nextAt - now) : 0
  }

  /** Notes that a session goes on, which has waited `since`. Returns the function to call in place of `leave`. */
  goOn(caller: string, leave: Leave, since: number, now: number): Leave {
    const pace = this.#paceOf(caller)
    const session = { at: now }
    pace.recent.add(session)
    if (now >= pace.nextAt && this.#isSlowed(caller, now)) {
      const perMs = Math.max(this.#options.floodPerSecond / 1_000, this.#othersPerMs(now) / 2)
      pace.nextAt = Math.max(pace.nextAt, now - LATE_TIMER_MS) + 1 / perMs
      if (pace.nextAt > now && now - since >= LATELY_MS / 2) this.#warn(caller)
    }
    return () => {
      pace.recent.delete(session)
      leave()
    }
  }

  #isSlowed(caller: Caller, now: number): boolean {
    const isLasting = now - this.#paceOf(caller).floodsSince >= LATELY_MS
    return isLasting && this.#othersPerMs(now) >= BUSY_PER_MS && this.#backlog(caller, now) > FLOOD
  }

  #backlog(caller: Caller, now: number): number {
    const { recent } = this.#paceOf(caller)
    for (const session of recent) {
      if (now - session.at < LATELY_MS) break
      recent.delete(session)
    }
    return this.#queue.waitingOf(caller) + recent.size
  }

  #paceOf(caller: Caller): Pace {
    const known = this.#paces.get(caller)
    const pace = known ?? new Pace()
    if (known === undefined) this.#paces.set(caller, pace)
    return pace
  }

  #othersPerMs(now: number): number {
    return this.#others.perMs * Math.exp((this.#others.at - now) / LATELY_MS)
  }

  #warn(caller: string): void {
    // A user's id may be personal, so it is not logged.
    const who = caller.startsWith('user ') ? 'one user' : JSON.stringify(caller.slice(0, 60))
    const unanswered = this.#queue.waitingOf(caller) + this.#queue.takenBy(caller)
    this.#options.log.every(
      WARN_AGAIN_MS,
      'flood',
      `${who} keeps ${unanswered} requests waiting, and is throttled to protect other users. If this load is expected, raise floodPerSecond (now ${this.#options.floodPerSecond})`,
    )
  }
}
