/** Ends statements: a signal may cancel them, and afterwards their connection goes back to the pool. */

import type { Lease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { breaksConnection, isDriverTimeout, isOutdatedPlan } from '../driver/driver-errors.js'

/** After a cancel request, the server has this long to answer. Then it is asked to end the connection. */
const GRACE_MS = 1_000
/** The request is repeated once after this time. The server ignores one that arrives before the statement. */
const AGAIN_MS = 500

/**
 * Lets an AbortSignal end a running statement.
 *
 * Tidemark asks the server to cancel the statement, and the server's answer decides. If a write had committed before
 * the request arrived, the caller gets its result, not an error.
 *
 * The connection goes back to its pool only when the cancel request has been handled. The request names a connection,
 * not a statement. So a late request could cancel a statement of the next user.
 */
export class Interrupt {
  readonly #signal: AbortSignal
  readonly #lease: Lease
  readonly #node: PostgresNode
  #cancelling: Promise<unknown> | undefined
  #timers: readonly NodeJS.Timeout[] = []
  #cut = false
  readonly #onAbort = () => {
    this.#timers = [setTimeout(() => this.#cancel(), AGAIN_MS), setTimeout(() => this.#cutConnection(), GRACE_MS)]
    this.#cancel()
  }

  private constructor(signal: AbortSignal, lease: Lease, node: PostgresNode) {
    this.#signal = signal
    this.#lease = lease
    this.#node = node
    signal.addEventListener('abort', this.#onAbort, { once: true })
    if (signal.aborted) this.#onAbort()
  }

  static of(signal: AbortSignal | undefined, lease: Lease, node: PostgresNode): Interrupt | undefined {
    return signal === undefined ? undefined : new Interrupt(signal, lease, node)
  }

  /**
   * To be called when the statement has ended. Gives the connection back, or closes it if it is `spoiled`. Then calls
   * back with the error for the caller, if any.
   */
  settle(spoiled: boolean, error: unknown, callback: (error: unknown) => void): void {
    this.#signal.removeEventListener('abort', this.#onAbort)
    for (const timer of this.#timers) clearTimeout(timer)
    if (this.#cancelling === undefined) {
      this.#lease.release(spoiled)
      callback(error)
      return
    }
    void this.#cancelling.then(() => {
      this.#lease.release(spoiled || this.#cut)
      callback(error === undefined ? undefined : this.#signal.reason)
    })
  }

  #cancel(): void {
    // If the server cannot be asked, closing the connection is the only way to stop waiting.
    const asked = this.#node.cancel(this.#lease).catch(() => this.#cutConnection())
    this.#cancelling = Promise.all([this.#cancelling, asked])
  }

  #cutConnection(): void {
    if (this.#cut) return
    this.#cut = true
    // The server would not notice the closed connection, and could commit after the session's next read.
    void this.#node.terminate(this.#lease)
    this.#node.cut(this.#lease)
  }
}

/** A statement on its way: its connection, its server, and the signal that may end it. */
export interface Sending {
  readonly lease: Lease
  readonly target: PostgresNode
  readonly interrupt: Interrupt | undefined
}

/**
 * To be called when a statement has ended. Gives the connection back, or has it closed if the error makes it
 * unusable. Then calls back with the error for the caller, if any.
 */
export function finish({ interrupt, lease, target }: Sending, error: unknown, callback: (failure: unknown) => void): void {
  const failed = error ?? undefined
  const spoiled = failed !== undefined && (breaksConnection(failed) || isOutdatedPlan(failed))
  if (isDriverTimeout(failed)) void target.terminate(lease)
  if (interrupt !== undefined) {
    interrupt.settle(spoiled, failed, callback)
    return
  }
  lease.release(spoiled)
  callback(failed)
}

/**
 * Ends a statement as {@link finish} does: gives its connection back. But returns the error for the caller, or a
 * promise of it while a cancel request may be under way.
 */
export function finishForError(sending: Sending, error: unknown): unknown | Promise<unknown> {
  let failure: unknown
  if (sending.interrupt !== undefined) return new Promise(resolve => finish(sending, error, resolve))
  finish(sending, error, result => (failure = result))
  return failure
}
