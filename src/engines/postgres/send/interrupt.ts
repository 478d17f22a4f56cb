/** Ends statements: a signal may cancel them, and afterwards their connection goes back to the pool. */

import { Interrupt } from '../../sql/send/interrupt.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { PostgresNode } from '../connections/postgres-node.ts'
import { breaksConnection, isDriverTimeout, isOutdatedPlan } from '../driver/driver-errors.ts'

export { Interrupt }

/** A statement on its way: its connection, its server, and the signal that may end it. */
export interface Sending {
  readonly lease: Lease
  readonly target: PostgresNode
  /** A timeout sets it late, if the statement has no signal. */
  interrupt: Interrupt<Lease> | undefined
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
