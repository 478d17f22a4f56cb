/** Lets a signal or a timeout end a running statement. */

import type { Lease } from '../../../core/engine/engine.ts'
import { clearTimeout, setTimeout } from '../../../core/time/timers.ts'

/** The node of a statement that may be cancelled. */
export interface Cancelling<L> {
  /** Asks the server to cancel the statement. Rejects if the server cannot be asked. */
  cancel(lease: L): Promise<void>
  /** Asks the server to end the connection. Never rejects. */
  terminate(lease: L): Promise<void>
  cut(lease: L): void
}

/** After a cancel request, the server has this long to answer. Then it is asked to end the connection. */
const GRACE_MS = 1_000
/** The request is repeated once after this time. The server ignores one that arrives before the statement. */
const AGAIN_MS = 500

/**
 * Ends a running statement when its AbortSignal aborts, or when {@link Interrupt.abort} is called.
 *
 * Tidemark asks the server to cancel the statement, and the server's answer decides. If a write had committed before
 * the request arrived, the caller gets its result, not an error.
 *
 * The connection goes back to its pool only when the cancel request has been handled. The request names a connection,
 * not a statement. So a late request could cancel a statement of the next user.
 */
export class Interrupt<L extends Lease = Lease> {
  readonly #signal: AbortSignal | undefined
  readonly #lease: L
  readonly #node: Cancelling<L>
  #reason: unknown
  #cancelling: Promise<unknown> | undefined
  #timers: readonly NodeJS.Timeout[] = []
  #cut = false
  readonly #onAbort = () => this.abort(this.#signal?.reason)

  constructor(signal: AbortSignal | undefined, lease: L, node: Cancelling<L>) {
    this.#signal = signal
    this.#lease = lease
    this.#node = node
    signal?.addEventListener('abort', this.#onAbort, { once: true })
    if (signal?.aborted) this.#onAbort()
  }

  static of<L extends Lease>(signal: AbortSignal | undefined, lease: L, node: Cancelling<L>): Interrupt<L> | undefined {
    return signal === undefined ? undefined : new Interrupt(signal, lease, node)
  }

  /** Asks the server to cancel the statement. If that fails the statement, its caller gets the first `reason`. */
  abort(reason: unknown): void {
    if (this.#cancelling !== undefined) return

    this.#reason = reason
    this.#timers = [setTimeout(() => this.#cancel(), AGAIN_MS), setTimeout(() => this.#cutConnection(), GRACE_MS)]
    this.#cancel()
  }

  /**
   * To be called when the statement has ended. Gives the connection back, or closes it if it is `spoiled`. Then calls
   * back with the error for the caller, if any.
   */
  settle(spoiled: boolean, error: unknown, callback: (error: unknown) => void): void {
    this.#signal?.removeEventListener('abort', this.#onAbort)
    for (const timer of this.#timers) clearTimeout(timer)
    if (this.#cancelling === undefined) {
      this.#lease.release(spoiled)
      callback(error)
      return
    }
    void this.#cancelling.then(() => {
      this.#lease.release(spoiled || this.#cut)
      callback(error === undefined ? undefined : this.#reason)
    })
  }

  #cancel(): void {
    // If the server cannot be asked, closing the connection is the only way to stop waiting.
    const cancelling = this.#node.cancel(this.#lease).catch(() => this.#cutConnection())
    this.#cancelling = Promise.all([this.#cancelling, cancelling])
  }

  #cutConnection(): void {
    if (this.#cut) return
    this.#cut = true
    // The server would not notice the closed connection, and could commit after the session's next read.
    void this.#node.terminate(this.#lease)
    this.#node.cut(this.#lease)
  }
}
