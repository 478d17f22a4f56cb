/**
 * Shares this process and its servers between callers. A caller is a user, or a client's address.
 *
 * **The danger.** One client sends quick requests on 80 connections. No limit on a server is reached. But everybody
 * else now waits behind dozens of his requests: in the event loop, in the pool, and for the server's processors.
 *
 * **A burst takes turns.** When more than {@link BURST} of a caller's sessions lack their first answer, his further
 * sessions wait in a line. In each turn of the event loop, as many of them go on as other callers have begun, and at
 * least one. So the turns stay short, and he loses hardly any time.
 *
 * **A flood is slowed down, if the operator wants that.** Turns are not enough against a client who answers each
 * response with a new request. He keeps everything busy. A caller floods when more than {@link FLOOD} sessions have
 * lacked their answer for {@link LATELY_MS}. His line then moves at `floodPerSecond`, or as fast as all other callers
 * together if that is more. This lasts only while others keep coming.
 *
 * That is no default, because a proxy with a backlog looks just like a flood. Slowed down, its backlog would only grow.
 *
 * A session never waits for another session's answer, so there is no deadlock. One request with a hundred statements
 * is one session, and does not wait. Nor does a caller who has the process to himself.
 */
import type { Session } from '../session/session.js'
import type { Clock, Timer } from '../support/clock.js'
import { untilAborted } from '../support/until-aborted.js'

/** A browser opens six connections to one host. */
export const BURST = 8
export const FLOOD = 32
export const LATELY_MS = 200
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500
/** A caller has the process to himself when nobody else has begun a session for this long. */
export const ALONE_AFTER_MS = 1_000
/** Timers are late. A slowed line makes up for this much lost time. */
const CATCH_UP_MS = 1
const WARN_AGAIN_MS = 60_000

export interface AdmissionOptions {
  readonly clock: Clock
  /** See the option of this name in `DatabaseConfig`. */
  readonly floodPerSecond?: number | undefined
  /** Tells the operator of a problem. */
  readonly warn: (message: string) => void
}

/** One caller's sessions that lack their first answer. */
class Line {
  /** The number includes those that wait. */
  unanswered = 0
  readonly waiting: { readonly since: number; readonly admit: () => void }[] = []
  /** When the caller last began a session that was not one too many (see {@link FLOOD}). */
  modestAt = 0
  /** When the next session may go on, if the line is slowed down. */
  nextAt = 0
  readonly caller: string

  constructor(caller: string) {
    this.caller = caller
  }
}

export class Admission {
  readonly #options: AdmissionOptions
  readonly #lines = new Map<string, Line>()
  /** The lines in which sessions wait. */
  readonly #held = new Set<Line>()
  /** Sessions that began without a wait: how many in this turn, how many lately, and when the last one did. */
  readonly #others = { inTurn: 0, perMs: 0, at: Number.NEGATIVE_INFINITY }
  #isMoveDue = false
  #timer: Timer | undefined
  #lastCaller: string | undefined
  #sharedUntil = Number.NEGATIVE_INFINITY
  #warnedAt = Number.NEGATIVE_INFINITY

  constructor(options: AdmissionOptions) {
    this.#options = options
  }

  /** Runs `work` when the session is admitted. Normally that is at once. Rejects with the signal's reason. */
  admit<T>(session: Session, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    if (session.admitted instanceof Promise) return untilAborted(session.admitted, signal).then(work)
    session.admitted = true
    const { caller } = session
    const { clock } = this.#options
    if (typeof caller !== 'string' || clock.afterTurn === undefined) return work()
    const now = clock.now()
    if (caller !== (this.#lastCaller ?? caller)) this.#sharedUntil = now + ALONE_AFTER_MS
    this.#lastCaller = caller
    if (now >= this.#sharedUntil) return work()

    const line = this.#lines.get(caller) ?? new Line(caller)
    this.#lines.set(caller, line)
    if (++line.unanswered <= FLOOD) line.modestAt = now
    const mustWait = line.unanswered > BURST || line.waiting.length > 0
    if (!mustWait) this.#countOther(now)
    return this.#run(line, mustWait ? untilAborted(this.#wait(session, line, now), signal) : undefined, work)
  }

  /** Admits all waiting sessions. Resolves when they have had a turn to get a connection. `undefined`: none waits. */
  admitAll(): Promise<void> | undefined {
    if (this.#held.size === 0) return undefined
    for (const { waiting } of this.#held) for (const { admit } of waiting.splice(0)) admit()
    this.#held.clear()
    return new Promise(resolve => this.#options.clock.afterTurn!(resolve))
  }

  async #run<T>(line: Line, waiting: Promise<void> | undefined, work: () => Promise<T>): Promise<T> {
    try {
      if (waiting !== undefined) await waiting
      return await work()
    } finally {
      if (--line.unanswered === 0) this.#lines.delete(line.caller)
    }
  }

  #countOther(now: number): void {
    const others = this.#others
    if (this.#held.size > 0) others.inTurn++
    // A moving average, in which older sessions count less and less.
    others.perMs = others.perMs * Math.exp((others.at - now) / LATELY_MS) + 1 / LATELY_MS
    others.at = now
  }

  #wait(session: Session, line: Line, since: number): Promise<void> {
    this.#held.add(line)
    this.#moveAfterTurn()
    session.admitted = new Promise(resolve => {
      const admit = () => {
        session.admitted = true
        resolve()
      }
      line.waiting.push({ since, admit })
    })
    return session.admitted
  }

  readonly #moveAfterTurn = (): void => {
    if (!this.#isMoveDue) this.#options.clock.afterTurn!(this.#move)
    this.#isMoveDue = true
  }

  readonly #move = (): void => {
    const { clock } = this.#options
    this.#isMoveDue = false
    this.#timer?.cancel()
    for (const line of this.#held) this.#moveLine(line, clock.now())
    this.#others.inTurn = 0
    if (this.#held.size > 0 && !this.#isMoveDue) this.#timer = clock.setTimer(this.#moveAfterTurn, 1, { keepAlive: true })
  }

  #moveLine(line: Line, now: number): void {
    const { waiting } = line
    const { floodPerSecond } = this.#options
    let count = Math.max(1, this.#others.inTurn)
    if (floodPerSecond !== undefined && this.#floods(line, now) && now - waiting[0]!.since < MAX_WAIT_MS) {
      if (now < line.nextAt) {
        this.#warn(line, now)
        return
      }
      const perMs = Math.max(floodPerSecond / 1_000, this.#others.perMs)
      line.nextAt = Math.max(line.nextAt, now - CATCH_UP_MS) + count / perMs
    }
    while (count < waiting.length && now - waiting[count]!.since >= MAX_WAIT_MS) count++
    for (const { admit } of waiting.splice(0, count)) admit()
    if (waiting.length === 0) this.#held.delete(line)
    else this.#moveAfterTurn()
  }

  #floods({ unanswered, modestAt }: Line, now: number): boolean {
    return unanswered > FLOOD && now - modestAt >= LATELY_MS && now - this.#others.at < LATELY_MS
  }

  #warn({ caller, unanswered }: Line, now: number): void {
    if (now - this.#warnedAt < WARN_AGAIN_MS) return
    this.#warnedAt = now
    // A user's id may be personal, so it is not logged.
    const who = caller.startsWith('user ') ? 'one user' : JSON.stringify(caller.slice(0, 60))
    this.#options.warn(
      `${who} keeps ${unanswered} requests waiting, and is slowed down in favour of other users. If that is your proxy, let your framework trust it. If the load is wanted, raise floodPerSecond (now ${this.#options.floodPerSecond})`,
    )
  }
}
