/** How a statement is sent to the primary, and its result, also if the server's answer was lost. */

import type { Lease } from '../engine/engine.ts'
import type { OutcomeUnknownError } from '../execution/errors.ts'
import type { Position } from '../position/position.ts'
import type { WritePolicy } from './write-policy.ts'

/** Tells the engine how to send a statement. */
export interface WritePlan {
  /** Whether to query the write's position after the commit, on the same connection. */
  readonly capture: boolean
  /** The write policy, for engines whose servers can delay a COMMIT until replicas have it. `undefined`: there is none. */
  readonly policy: WritePolicy | undefined
}

/** The server's response to a statement, which may be incomplete. */
export interface Sent<R> {
  readonly result?: R | undefined
  /** Why the statement failed, or why its response was lost. In the second case the commit may have happened. */
  readonly error?: unknown
  /** A read-only server or a pooler has refused the whole statement, so it changed nothing and may be retried. Default false. */
  readonly isRefused?: boolean
  /** @internal Withdraws `Consequences.getsPolicy`, for an engine that learns only afterwards that nothing was written. */
  readonly wroteNothing?: boolean
  /**
   * A position that includes the write, if the write was committed. `undefined`: not known. Then the session does not
   * know where all its writes are.
   */
  readonly captured: Position | undefined
  /** Releases the connection. Returns (or resolves to) the error for the caller, if there is one. Never throws. */
  release(): unknown
}

/**
 * The result when the function that sends the statement has thrown. It may have sent the statement before, so the
 * server may have executed it or not. The connection is closed, not reused.
 */
export function lost(error: unknown, lease: Lease): Sent<never> {
  return {
    error,
    captured: undefined,
    release() {
      lease.release(true)
      return error
    },
  }
}

/**
 * The result when another server became the primary before the old one answered. A late answer of the old server does
 * not count, not even one that says that the write was done.
 */
export function unanswered<R>({ release }: Sent<R>, error: OutcomeUnknownError, signal: AbortSignal | undefined): Sent<R> {
  return {
    error,
    captured: undefined,
    async release() {
      await release()
      return signal?.aborted ? signal.reason : error
    },
  }
}
