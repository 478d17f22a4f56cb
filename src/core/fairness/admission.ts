/**
 * Lets callers take turns for the event loop.
 *
 * **The danger.** One client sends quick requests on 80 connections. No limit on a server is reached. But everybody
 * else now waits behind dozens of its requests: in the event loop, in the pool, and for the server's processors.
 *
 * **A burst takes turns.** A place in this {@link FairQueue} is a session that lacks its first answer. When a caller has
 * {@link BURST} places, its further sessions wait. In each turn of the event loop, as many of them go on as other
 * callers have begun, and at least one. So the turns stay short, and the caller loses hardly any time. It is slowed down only
 * if `floodPerSecond` is given (`flood-brake.ts`).
 *
 * A session never waits for another session's answer, so there is no deadlock. One request with a hundred statements
 * is one session, and does not wait. Nor does a caller that has the process to itself.
 */
import type { Clock, Timer } from '../time/clock.ts'
import { untilAborted } from '../time/until-aborted.ts'
import { type Caller, FairQueue, type Leave } from './fair-queue.ts'
import { type BrakeOptions, FloodBrake } from './flood-brake.ts'

/** A browser opens six connections to one host. */
export const BURST = 8
/** A caller has the process to itself when nobody else has begun a session for this long. */
export const ALONE_AFTER_MS = 1_000
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500

export interface AdmissionOptions extends BrakeOptions {
  readonly clock: Clock
}

/** What admission knows of a session. */
export interface Entrant {
  readonly caller: Caller
  admitted: true | Promise<unknown> | undefined
}

export class Admission {
  readonly #clock: Clock
  readonly #queue: FairQueue
  readonly #brake: FloodBrake | undefined
  /** How many sessions have begun in this turn without a wait, while others wait. */
  #othersInTurn = 0
  /** How many sessions of each caller may go on. 0 except at the end of a turn. */
  #share = 0
  readonly #passedInTurn = new Map<Caller, number>()
  #isMoveDue = false
  #timer: Timer | undefined
  #lastCaller: string | undefined
  #sharedUntil = Number.NEGATIVE_INFINITY

  constructor(options: AdmissionOptions) {
    this.#clock = options.clock
    this.#queue = new FairQueue(options.clock)
    if (Number.isFinite(options.floodPerSecond)) this.#brake = new FloodBrake(options, this.#queue)
  }

  /** Admits a session without a user or an address: there is nobody to take turns with. Returns whether it is admitted. */
  admitsAtOnce(session: Entrant): boolean {
    if (typeof session.caller !== 'string') session.admitted ??= true
    return session.admitted === true
  }

  /** Runs `work` when the session is admitted. Normally that is at once. Rejects with the signal's reason. */
  admit<T>(session: Entrant, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    if (session.admitted instanceof Promise) return untilAborted(session.admitted, signal).then(work)
    session.admitted = true
    const { caller } = session
    if (typeof caller !== 'string' || this.#clock.afterTurn === undefined) return work()
    const now = this.#clock.now()
    if (caller !== (this.#lastCaller ?? caller)) this.#sharedUntil = now + ALONE_AFTER_MS
    this.#lastCaller = caller
    if (now >= this.#sharedUntil) return work()

    const queue = this.#queue
    const mustWait = queue.takenBy(caller) >= BURST || queue.waitingOf(caller) > 0
    this.#brake?.count(caller, mustWait, now)
    if (!mustWait) {
      if (queue.waitingCount > 0) this.#othersInTurn++
      return holding(this.#goOn(caller, queue.enter(caller), now), work)
    }
    const turn = this.#wait(session, caller, now)
    session.admitted = turn
    return untilAborted(turn, signal)
      .then(work)
      .finally(() => void turn.then(leave => leave()))
  }

  /** Admits all waiting sessions. Resolves when they have had a turn to get a connection. `undefined`: none waits. */
  admitAll(): Promise<void> | undefined {
    if (this.#queue.waitingCount === 0) return undefined
    this.#pass(Number.POSITIVE_INFINITY)
    return new Promise(resolve => this.#clock.afterTurn!(resolve))
  }

  #wait(session: Entrant, caller: string, since: number): Promise<Leave> {
    this.#moveAfterTurn()
    return new Promise(resolve => {
      const onTurn = (leave: Leave) => {
        this.#passedInTurn.set(caller, (this.#passedInTurn.get(caller) ?? 0) + 1)
        session.admitted = true
        resolve(this.#goOn(caller, leave, since))
      }
      this.#queue.join(caller, () => this.#mayGoOn(caller, since), onTurn)
    })
  }

  #mayGoOn(caller: string, since: number): boolean {
    if (this.#share === 0) return false
    const now = this.#clock.now()
    if (this.#share === Number.POSITIVE_INFINITY || now - since >= MAX_WAIT_MS) return true
    return (this.#passedInTurn.get(caller) ?? 0) < this.#share && !this.#brake?.pauseMs(caller, now)
  }

  #goOn(caller: string, leave: Leave, since: number): Leave {
    return this.#brake?.goOn(caller, leave, since, this.#clock.now()) ?? leave
  }

  #pass(share: number): void {
    this.#share = share
    this.#queue.move()
    this.#share = this.#othersInTurn = 0
    this.#passedInTurn.clear()
  }

  readonly #moveAfterTurn = (): void => {
    if (!this.#isMoveDue) this.#clock.afterTurn!(this.#move)
    this.#isMoveDue = true
  }

  readonly #move = (): void => {
    this.#isMoveDue = false
    this.#timer?.cancel()
    this.#pass(Math.max(1, this.#othersInTurn))
    if (this.#queue.waitingCount === 0) return
    const now = this.#clock.now()
    let pauseMs = MAX_WAIT_MS
    for (const caller of this.#queue.waitingCallers) pauseMs = Math.min(pauseMs, this.#brake?.pauseMs(caller, now) ?? 0)
    if (pauseMs === 0) this.#moveAfterTurn()
    else this.#timer = this.#clock.setTimer(this.#moveAfterTurn, Math.ceil(pauseMs), { keepAlive: true })
  }
}

async function holding<T>(leave: Leave, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } finally {
    leave()
  }
}
