/**
 * The places at which an optional mode takes part in the statements of a kept connection. `transaction.ts` calls the hooks.
 * With the default options nobody needs a commit's position, so a connection has no tracker.
 */

import type { Outcome } from '../events/outcome.ts'
import type { Consequences } from '../seam/consequences.ts'
import type { Step, StepAnswer, StepOutcome, StepPlan } from './transaction-steps.ts'

/** A statement that is about to be sent. */
export interface SentStep {
  readonly step: Step
  readonly consequences: Consequences
  /** Whether no transaction will be open after it, by its text. */
  readonly expectsEnd: boolean
  /** Set by `Transaction.stream`: the application gets the rows as they come, so the answer cannot be withheld. */
  readonly isDelivered: boolean
  readonly sentAt: number
}

/** What a statement's answer means for the transaction. */
export interface StepEffect {
  /** Whether a transaction is open after the statement. */
  readonly isOpen: boolean
  /** The statement has failed, or has rolled back, perhaps only to a savepoint. */
  readonly isUndone: boolean
  readonly hasRows: boolean
}

/** Follows a connection from the first statement that needs it until the release. */
export interface TransactionTracker {
  /** See `Transaction.held`. */
  readonly held: Promise<unknown> | undefined
  /** Whether the caller may have seen something on another connection that this server lacks. */
  hasSeenMore(): boolean
  /** The statement is in the `TransactionRecord` already. Throws `ConfigurationError` if its write policy cannot work. */
  beforeSend(sent: SentStep): StepTracker
  release(): void
}

/** Follows one statement. */
export interface StepTracker {
  readonly plan: StepPlan
  /** For a statement whose rows reach the caller before its `answer` is whole. */
  follow<T>(answer: Promise<T>): Promise<T>
  /** The server has ended a stream. The application may hear of that before {@link afterAnswer} has the position. */
  streamEnded(): void
  /** Records the commit, if the statement has ended a transaction. Resolves when its error, if any, may reach the caller. */
  afterAnswer(answer: StepAnswer<unknown>, effect: StepEffect): Promise<StepOutcome<unknown>['acknowledge']>
  /** Counts a read of the application. `undefined`: it counts as it would without a tracker. */
  countRead(): Outcome | undefined
}
