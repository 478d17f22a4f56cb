/**
 * Covers writes that happen after a response's headers have left, and reports those that no token covers.
 *
 * **The race.** A streamed response or a WebSocket sends its headers first, and writes later. The client learns of the
 * write from the body, and sends its next request. The token in the headers is older than the write.
 *
 * **Why an uncertain token is not enough.** Another request may come between the headers and the write. It asks the
 * primary, and replaces the token by a certain one that lacks the write.
 *
 * **What is sound.** The token names a time, `History.lateUntil`, and every token that replaces it inherits that time.
 * The reads of a session that begins before that time are `latest`, so they see every write that the client has heard of.
 * Such a token is also uncertain. So the first request after that time asks the primary once more, and gets an ordinary
 * token. Time only ends the *writing* that is covered. It never stands for a replica's progress.
 *
 * A browser's token cookie expires before a long window ends, so a lasting cookie keeps the time too (`expired-cookies.ts`).
 *
 * An older release sees only the uncertainty. It asks the primary once, and forgets the time.
 */
import type { Session } from '../../modes/sessions/session/session.ts'
import { describeRequest, type RequestLine } from '../request/request-facts.ts'

const TOO_LATE = 'after the headers of its response had been sent'
const ADVICE = 'Write before the response begins, configure a token store, or use db.background for work that nobody reads back'

/** Watches the writes of one request's session. Warns at most once. */
export class LateWrites {
  /** The length of the window that this response announces. `undefined`: it announces none. */
  announcedMs: number | undefined
  readonly #session: Session
  readonly #request: RequestLine
  #hasWritten = false
  #mayHaveWritten = false
  #hasWarned = false
  /** The client's token covers writes up to this `performance.now()`. `undefined`: the token is still to be sent. */
  #coveredUntil: number | undefined
  #problem = TOO_LATE
  #advice = ADVICE

  constructor(session: Session, request: RequestLine) {
    this.#session = session
    this.#request = request
    session.onWrite(this.#wrote.bind(this))
  }

  get hasWritten(): boolean {
    return this.#hasWritten
  }

  /** Also counts a statement that has failed or is not known to be a read, and late writes that are expected. */
  get mayHaveWritten(): boolean {
    return this.#mayHaveWritten
  }

  /** Makes the session's token cover the writes of the next `ms` milliseconds. `option` is the setting that `ms` comes from. */
  expect(ms: number, option: string): void {
    if (this.#session.owesToken) {
      this.#session.clientTokens.expectLateWrites(ms)
      this.announcedMs = ms
    }

    this.#mayHaveWritten = true
    this.#coveredUntil = performance.now() + ms
    this.#problem = `more than ${ms} ms ${TOO_LATE}`
    this.#advice = `Raise the middleware's option ${option}, or configure a token store`
  }

  /** The token has left. */
  sent(): void {
    this.#coveredUntil ??= Number.NEGATIVE_INFINITY
  }

  /** The response has ended, or the client has disconnected. */
  closed(): void {
    if (this.#coveredUntil !== undefined) return
    this.#lost('for a client that disconnected before the headers', 'Only a token store covers such writes')
  }

  /** The response's headers did not take the token. */
  refused(error: unknown): void {
    this.#lost(
      `and its response did not accept headers (${error})`,
      'For a Response with immutable headers, use exchange.respond()',
    )
  }

  /** The handler has thrown, so the framework makes a response that the token cannot reach. */
  threw(): void {
    const advice = "Return a Response instead. For a redirect, give exchange.handle() the framework's function that sets cookies"
    this.#lost('and then threw', advice)
  }

  /** The response brings no token. `problem` ends the sentence "… wrote". */
  #lost(problem: string, advice: string): void {
    this.#coveredUntil = Number.NEGATIVE_INFINITY
    this.#problem = problem
    this.#advice = advice
    if (this.#hasWritten) this.#warn()
  }

  #wrote(isWrite: boolean): void {
    this.#mayHaveWritten = true
    if (!isWrite) return
    this.#hasWritten = true
    if (this.#coveredUntil !== undefined && performance.now() > this.#coveredUntil) this.#warn()
  }

  #warn(): void {
    // The outer response carries an inner request's writes, and warns if it cannot.
    if (this.#hasWarned || this.#session.isNested || !this.#session.reliesOnToken) return
    this.#hasWarned = true
    this.#session.warn(
      `${describeRequest(this.#request)} wrote ${this.#problem}. The client has no token for that write, and its next read may miss it. ${this.#advice}`,
    )
  }
}
