/** What the author of an engine sees of a transaction. `core/transaction/transaction.ts` implements it. */

import type { Lease } from '../core/engine/engine.ts'
import type { Node } from '../core/node/node.ts'
import type { EngineStepOutcome, Step, StepAnswer, StepPlan } from '../core/transaction/transaction-steps.ts'
import type { Session } from '../modes/sessions/session/public-session.ts'

export interface EngineStep extends Step {
  /** The statement's author. The statements of one transaction may have different ones. */
  readonly session: Session | undefined
}

/** A kept connection and its transactions. `Executor.begin` makes one. Send one statement at a time, and call `release`. */
export interface Transaction<L extends Lease, K extends L = L> {
  readonly node: Node
  readonly lease: L
  /** What `TransactionLink.keep` has made of the lease. */
  readonly kept: K
  /**
   * Resolves when commit wait lets the last statement be acknowledged. The answer to a later statement would tell of that
   * commit, too, so send none before. `undefined`: nothing is held. Never rejects.
   */
  readonly held: Promise<unknown> | undefined
  readonly isOpen: boolean
  readonly onPrimary: boolean

  /**
   * Runs one statement, once. `send` must not reject: an error is a part of the answer. Rejects with
   * `ConfigurationError`, before anything is sent, if the statement's write policy cannot work.
   */
  run<R>(step: EngineStep, send: (plan: StepPlan) => Promise<StepAnswer<R>>): Promise<EngineStepOutcome<R>>

  /** Gives the connection back. Call it once. `discard`: the connection is closed, not reused. Default false. */
  release(discard?: boolean): void
}
