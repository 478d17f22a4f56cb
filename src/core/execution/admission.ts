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
 * **A flood is slowed down only if `floodPerSecond` is given** (`flood-brake.ts`). Its line then moves at that rate, or
 * half as fast as all other callers together if that is more. This lasts only while the others are busy enough to gain
 * from it.
 *
 * A session never waits for another session's answer, so there is no deadlock. One request with a hundred statements
 * is one session, and does not wait. Nor does a caller who has the process to himself.
 */
import type { Session } from '../session/session.js'
import type { Clock, Timer } from '../support/clock.js'
import { RecentMap } from '../support/recent-map.js'
import { untilAborted } from '../support/until-aborted.js'
import { type Batch, FloodBrake, LATELY_MS } from './flood-brake.js'

/** A browser opens six connections to one host. */
export const BURST = 8
/** A caller has the process to himself when nobody else has begun a session for this long. */
export const ALONE_AFTER_MS = 1_000
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500
/** Tidemark remembers the lines of this many callers. */
const MAX_CALLERS = 2_000
/** A flood is slowed down while all others together begin at least 50 sessions a second. */
const BUSY_PER_MS = 0.05
const WARN_AGAIN_MS = 60_000

export interface AdmissionOptions {
  readonly clock: Clock
  /** See the option of this name in `DatabaseConfig`. */
  readonly floodPerSecond: number
  /** Tells the operator of a problem. */
  readonly warn: (message: string) => void
}

/** One caller's sessions that lack their first answer. */
class Line {
  /** The number includes those that wait. */
  unanswered = 0
  readonly waiting: { readonly since: number; readonly admit: () => void }[] = []
  readonly brake = new FloodBrake()
  readonly caller: string

  constructor(caller: string) {
    this.caller = caller
  }
}

export class Admission {
  readonly #options: AdmissionOptions
  readonly #lines = new RecentMap<string, Line>(MAX_CALLERS)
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

    const line = this.#lines.get(caller) ?? this.#newLine(caller)
    line.brake.count(line.waiting.length, now)
    const mustWait = ++line.unanswered > BURST || line.waiting.length > 0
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

  #newLine(caller: string): Line {
    const line = new Line(caller)
    this.#lines.set(caller, line)
    return line
  }

  async #run<T>(line: Line, waiting: Promise<void> | undefined, work: () => Promise<T>): Promise<T> {
    let batch: Batch | undefined
    try {
      if (waiting !== undefined) await waiting
      batch = line.brake.goesOn(this.#options.clock.now())
      return await work()
    } finally {
      line.unanswered--
      if (batch !== undefined) batch.unanswered--
    }
  }

  #countOther(now: number): void {
    const others = this.#others
    if (this.#held.size > 0) others.inTurn++
    others.perMs = this.#othersPerMs(now) + 1 / LATELY_MS
    others.at = now
  }

  /** A moving average, in which older sessions count less and less. */
  #othersPerMs(now: number): number {
    return this.#others.perMs * Math.exp((this.#others.at - now) / LATELY_MS)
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
    let pauseMs = MAX_WAIT_MS
    for (const line of this.#held) pauseMs = Math.min(pauseMs, this.#moveLine(line, clock.now()))
    this.#others.inTurn = 0
    if (this.#held.size === 0) return
    if (pauseMs === 0) this.#moveAfterTurn()
    else this.#timer = clock.setTimer(this.#moveAfterTurn, Math.ceil(pauseMs), { keepAlive: true })
  }

  /** Admits the sessions whose turn it is. Returns how long the next one must wait. 0: until the next turn. */
  #moveLine(line: Line, now: number): number {
    const { waiting, brake } = line
    const othersPerMs = this.#othersPerMs(now)
    const perMs = Math.max(this.#options.floodPerSecond / 1_000, othersPerMs / 2)
    const isSlowed = Number.isFinite(perMs) && othersPerMs >= BUSY_PER_MS && brake.isOn(waiting.length, now)
    let count = 0
    let pauseMs = 0
    for (const share = Math.max(1, this.#others.inTurn); count < share; count++) {
      pauseMs = isSlowed ? brake.pass(perMs, now) : 0
      if (pauseMs > 0) break
    }
    while (count < waiting.length && now - waiting[count]!.since >= MAX_WAIT_MS) count++
    for (const { admit } of waiting.splice(0, count)) admit()
    if (waiting.length === 0) this.#held.delete(line)
    else if (pauseMs > 0 && now - waiting[0]!.since >= LATELY_MS / 2) this.#warn(line, now)
    return pauseMs
  }

  #warn({ caller, unanswered }: Line, now: number): void {
    if (now - this.#warnedAt < WARN_AGAIN_MS) return
    this.#warnedAt = now
    // A user's id may be personal, so it is not logged.
    const who = caller.startsWith('user ') ? 'one user' : JSON.stringify(caller.slice(0, 60))
    this.#options.warn(
      `${who} keeps ${unanswered} requests waiting, and is slowed down in favour of other users. If the load is wanted, raise floodPerSecond (now ${this.#options.floodPerSecond})`,
    )
  }
}
