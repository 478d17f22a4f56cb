/**
 * With `failoverWaitMs`, decides whether a checked-out client's statement waits for the next primary, on a new connection.
 *
 * **Why.** Knex and most ORMs check out a client for each statement. Without this, their reads would fail in a restart that
 * `pool.query()` waits out.
 *
 * **Why it is safe.** It applies only while the connection is *untouched*: it has run nothing but reads that use no connection
 * state, and the application has not asked for its id. A new connection is then indistinguishable from the old one. As for a
 * single statement (`core/execution/failover-retry.ts`), only what has changed nothing is retried.
 */
import { OutcomeUnknownError } from '../../../core/execution/errors.ts'
import { FailoverRetry } from '../../../core/execution/failover-retry.ts'
import type { PrimaryNeed } from '../../../core/execution/failover-wait.ts'
import { isStream } from '../send/pending-statement.ts'
import type { SqlStatements } from '../send/statements.ts'
import type { SqlClassified } from '../statement/classified.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { ClientStatement } from './held-connection.ts'

export class ClientRetry<T extends SqlTypes> {
  readonly #statements: SqlStatements<T>
  readonly #statement: ClientStatement<T>
  readonly #retry: FailoverRetry
  readonly #isHarmless: boolean | Promise<boolean>
  readonly #sentAt: number

  /** Create it before the statement is sent: it notes which primary there is, and what the catalog says. */
  constructor(statements: SqlStatements<T>, statement: ClientStatement<T>) {
    const { classified, input } = statement
    this.#statements = statements
    this.#statement = statement
    this.#retry = new FailoverRetry(statements.executor.failover)
    this.#sentAt = statements.executor.clock.now()
    // A stream may have delivered rows.
    this.#isHarmless = classified.statement.kind === 'begin' || (!isStream(input) && statements.isPlainRead(classified))
  }

  /** Whether the connection is still untouched when the statement has succeeded. */
  get leavesNoState(): boolean {
    const { statement, state } = this.#statement.classified
    return statement.kind === 'read' && state === 'none' && this.#isHarmless === true
  }

  /** Resolves to whether the statement should run again on a new connection. Rejects only if `signal` aborts. */
  async afterError(error: unknown, signal: AbortSignal): Promise<boolean> {
    const { classified, input } = this.#statement
    if (!isStream(input) && this.#statements.isRefusal(error, classified, input)) return this.#retry.afterRefusal(signal)
    if (!(await this.#isHarmless) && !(await this.#hasProvedHarmless())) return false
    if (classified.statement.kind !== 'begin' && !this.#retry.mayResendAfter(error)) return false

    const isReplaced = error instanceof OutcomeUnknownError
    return isReplaced ? this.#retry.waitForPrimary('read', signal) : this.#retry.afterError(error, signal)
  }

  /** On a busy server, the catalog may have answered too late for the first verdict. */
  #hasProvedHarmless(): boolean | Promise<boolean> {
    const { classified, input } = this.#statement
    return !isStream(input) && this.#statements.isPlainRead(classified, this.#sentAt)
  }
}

export function primaryNeedOf({ statement }: SqlClassified): PrimaryNeed {
  return statement.kind === 'read' || (statement.kind === 'begin' && statement.readOnly) ? 'read' : 'write'
}
