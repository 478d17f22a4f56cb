/**
 * Shares this process's time between callers. A caller is a user, or a client's address.
 *
 * **The danger.** One client sends quick requests on 80 connections. No server is busy, so no limit on servers helps.
 * But each turn of the event loop now handles dozens of his requests. Everybody else needs several such turns for
 * one request.
 *
 * **The rule.** When a caller begins more than {@link BURST} sessions in one turn, his further sessions wait before
 * their first statement. In each turn, as many of them go on as all other callers have begun, and at least one. So
 * the turns stay short.
 *
 * **Why this takes little from him.** A session waits only for turns of the event loop, never for another session's
 * answer. So there is no deadlock, and the process never idles while a session waits. One request with a hundred
 * statements is one session, and does not wait. Nor does a caller who has the process to himself.
 */
import type { Session } from '../session/session.js'
import type { Clock } from '../support/clock.js'

/** A browser opens six connections to one host. */
export const BURST = 8
/** After this time a session goes on in any case. */
export const MAX_WAIT_MS = 500
/** A caller has the process to himself when nobody else has begun a session for this long. */
export const ALONE_AFTER_MS = 1_000

interface Line {
  /** How many sessions the caller has begun since a turn ended with none of his waiting. */
  begun: number
  readonly waiting: { readonly since: number; readonly admit: () => void }[]
}

export class Admission {
  readonly #clock: Clock
  readonly #lines = new Map<string, Line>()
  #lastCaller: string | undefined
  #sharedUntil = Number.NEGATIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves when the session may send statements. `undefined`: it may now, which is the normal case. Never rejects. */
  waitOf(session: Session | undefined): Promise<void> | undefined {
    if (session === undefined) return undefined
    session.admitted ??= this.#enter(session) ?? true
    return session.admitted === true ? undefined : session.admitted
  }

  #enter(session: Session): Promise<void> | undefined {
    const { caller } = session
    if (typeof caller !== 'string' || this.#clock.afterTurn === undefined) return undefined
    const now = this.#clock.now()
    if (caller !== (this.#lastCaller ?? caller)) this.#sharedUntil = now + ALONE_AFTER_MS
    this.#lastCaller = caller
    if (now >= this.#sharedUntil) return undefined
    if (this.#lines.size === 0) this.#clock.afterTurn(this.#endTurn)
    const line = this.#lines.get(caller) ?? { begun: 0, waiting: [] }
    this.#lines.set(caller, line)
    if (++line.begun <= BURST) return undefined
    return new Promise(resolve => {
      const admit = () => {
        session.admitted = true
        resolve()
      }
      line.waiting.push({ since: now, admit })
    })
  }

  readonly #endTurn = (): void => {
    const overdue = this.#clock.now() - MAX_WAIT_MS
    let ofOthers = 0
    for (const [caller, { begun, waiting }] of this.#lines) {
      if (begun <= BURST) ofOthers += begun
      if (waiting.length === 0) this.#lines.delete(caller)
    }
    for (const { waiting } of this.#lines.values()) {
      let count = Math.max(1, ofOthers)
      while (count < waiting.length && waiting[count]!.since <= overdue) count++
      for (const { admit } of waiting.splice(0, count)) admit()
    }
    if (this.#lines.size > 0) this.#clock.afterTurn!(this.#endTurn)
  }
}
