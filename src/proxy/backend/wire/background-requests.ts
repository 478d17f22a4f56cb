/**
 * The requests on a server connection that nobody waits for. They are sent only while it is quiet, so their answers come before
 * those to all other requests.
 */
import { BACK, readError } from '../../wire/index.ts'

/** A server sends these at any time. */
const UNREQUESTED: ReadonlySet<number> = new Set([BACK.parameterStatus, BACK.notification, BACK.notice])

export class BackgroundRequests {
  queryCount = 0
  readonly #unanswered: ('ping' | 'query')[] = []

  get hasPing(): boolean {
    return this.#unanswered.length > this.queryCount
  }

  add(kind: 'ping' | 'query'): void {
    this.#unanswered.push(kind)
    if (kind === 'query') this.queryCount++
  }

  /** Takes a server's message. `undefined`: it answers none of these requests, as with the error that ends a session. */
  take(type: number, bytes: Buffer, at: number, end: number): 'answer' | 'failure' | undefined {
    if (this.#unanswered.length === 0) return undefined
    if (type === BACK.readyForQuery) {
      if (this.#unanswered.shift() === 'query') this.queryCount--
      return 'answer'
    }

    if (this.#unanswered[0] === 'ping' || UNREQUESTED.has(type)) return undefined
    if (type !== BACK.error) return 'answer'
    return readError(bytes.subarray(at, end)).severity === 'ERROR' ? 'failure' : undefined
  }
}
