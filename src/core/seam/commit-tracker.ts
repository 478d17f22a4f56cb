/**
 * The places at which an optional mode takes part in a single statement on the primary. `writes.ts` calls the hooks in this order.
 * With the default options nobody needs a commit's position, so a statement has no tracker.
 */

import type { Lease } from '../engine/engine.ts'
import type { NodeLease } from '../execution/execution-context.ts'
import type { Sent, WritePlan } from './sent.ts'

/** A statement's connection, and when the statement was sent there. */
export interface WriteAttempt<L extends Lease = Lease> extends NodeLease<L> {
  readonly sentAt: number
}

/** Follows one attempt. A statement that starts over gets a new tracker. */
export interface CommitTracker<R> {
  /** Returns a promise if the statement must wait before it asks for a connection. */
  prepare(): Promise<void> | undefined
  /** If this throws, or returns `undefined` to make the statement start over, it has released the connection. */
  beforeSend(attempt: WriteAttempt): WritePlan | undefined
  /** For rows that may reach the caller before the `answer` is whole. */
  follow<T>(attempt: WriteAttempt, answer: Promise<T>): Promise<T>
  /** Records the commit and counts the statement, before the connection is released. The caller's result waits for the promise. */
  afterAnswer(attempt: WriteAttempt, sent: Sent<R>): Promise<unknown> | undefined
  /** After the release, waits for replicas. `undefined`: there is nothing to wait for. Never rejects if the statement `hasFailed`. */
  acknowledge(sent: Sent<R>, hasFailed: boolean): Promise<unknown> | undefined
}
