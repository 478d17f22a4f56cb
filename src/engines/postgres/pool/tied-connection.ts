/** Sends the statements of a checked-out client on the connection that it keeps. */
import type pg from 'pg'
import type { Scope } from '../../../core/execution/execution-context.js'
import type { Transaction } from '../../../core/execution/transaction.js'
import type { StepAnswer, StepOutcome, StepPlan, TransactionLink } from '../../../core/execution/transaction-steps.js'
import { type ClientStatement, SqlTiedConnection } from '../../sql/tied-connection.js'
import type { Lease } from '../connections/lease.js'
import { settleOnFailure } from '../driver/cursor-failure.js'
import { send, sendAndWait } from '../driver/driver.js'
import { breaksConnection, isDriverTimeout, isServerError } from '../driver/driver-errors.js'
import { type Submittable, sendSubmittable } from '../driver/submittable.js'
import type { PostgresTypes } from '../postgres-types.js'
import { endLongCommit, REMOTE_APPLY_LOCAL } from '../send/remote-apply.js'
import type { Statements } from '../send/statements.js'
import { OWN_TYPES } from '../server/own-types.js'
import type { Classified } from '../statement/classified.js'
import { askPosition, type PositionAnswer, sendAndAsk, sendCheckedBegin, shownUpTo } from './ask-position.js'
import { KeptLease } from './kept-lease.js'
import { takesLock, warnOfLeftLock } from './left-locks.js'
import { timed } from './timed-statement.js'
import { cancelOn } from './untied-reads.js'

/** Statements that change only a setting or a savepoint, and words by which a text can commit. */
const ONLY_SETS = /^\s*(set|reset|savepoint|release|deallocate|discard)\b/i
const COMMITS = /\b(commit|end|prepare)\b/i

export const TRANSACTION_LINK: TransactionLink<Lease, KeptLease> = {
  keep: lease => new KeptLease(lease),
  statusOf({ connection }) {
    const status = connection.getTransactionStatus?.() ?? 'I'
    return status === 'I' ? 'idle' : status === 'T' ? 'open' : 'failed'
  },
  async keepsSnapshot({ connection }) {
    const { rows } = await sendAndWait(connection, { text: 'SHOW transaction_isolation', types: OWN_TYPES })
    return rows[0].transaction_isolation === 'repeatable read'
  },
}

export class TiedConnection extends SqlTiedConnection<PostgresTypes, KeptLease> {
  readonly #statements: Statements
  #mayHoldLock = false

  constructor(transaction: Transaction<Lease, KeptLease>, statements: Statements) {
    super(transaction, statements)
    this.#statements = statements
  }

  /** A replica also shows its settings. And it takes writes to tables, which it refuses with the server's own error. */
  override takes(classified: Classified): boolean {
    const { statement, state } = classified
    return super.takes(classified) || (statement.showsSettings && state === 'none') || statement.targets.length > 0
  }

  override read(statement: ClientStatement<PostgresTypes>): Promise<pg.QueryResult> {
    const { classified, options } = statement
    this.#mayHoldLock ||= takesLock(classified.statement)
    const { input, signal, stop } = timed(this.lease.connection, statement.input, options.signal)
    if (input === statement.input) return super.read(statement)
    return super.read({ ...statement, input, options: { ...options, signal } }).finally(stop)
  }

  /** Runs a cursor or a stream to its end. Resolves to the error that the cursor or stream got, if any. */
  async submit(submittable: Submittable, classified: Classified, scope: Scope): Promise<unknown> {
    let tell = () => {}
    const failure = await this.stream(classified, scope, async onEnd => {
      this.#note(classified)
      const commitsAtEnd = !this.inTransaction && !classified.standby
      settleOnFailure(submittable, commitsAtEnd)
      // The application hears of an error at once, before the stream has ended.
      const holdError = () => (commitsAtEnd ? this.#statements.executor.commitWait?.hold() : undefined)
      const sent = await sendSubmittable(this.lease.connection, submittable, onEnd, holdError).catch(problem => {
        this.transaction.kept.isSpoiled = true
        throw problem
      })
      const { error } = sent
      tell = sent.tell
      // The cursor may still be open on the server, and later statements would wait behind it. So the server ends the
      // connection.
      if (isDriverTimeout(error)) await this.target.terminate(this.lease)
      if (error !== undefined && breaksConnection(error)) this.cut()
      return this.#answerOf(undefined, error)
    })
    tell()
    return failure
  }

  override release(discard: boolean): void {
    const { lease } = this
    if (this.inTransaction) lease.uses('any')
    // Through a pooler the question may reach another database session.
    else if (this.#mayHoldLock && !discard && !this.isSpoiled && lease.pooler === undefined)
      warnOfLeftLock(lease.connection, message => this.#statements.executor.warn(message))
    super.release(discard)
  }

  /** Asks the server to end the running statement. `terminate`: and the connection. */
  cancel(terminate: boolean): Promise<void> {
    return cancelOn(this.lease, this.target, terminate)
  }

  protected send(
    { input, values, classified, options }: ClientStatement<PostgresTypes>,
    { asks, policy }: StepPlan,
  ): Promise<StepAnswer<pg.QueryResult>> {
    const { lease, target } = this
    const { kept } = this.transaction
    this.#note(classified)
    // In a failed transaction this statement fails, too. That does no harm: the COMMIT is a ROLLBACK then.
    if (policy?.remoteApply) send(lease.connection, REMOTE_APPLY_LOCAL, undefined, () => {})
    const stopWatching = policy?.remoteApply
      ? endLongCommit(lease, target, policy.timeoutMs, this.#statements.executor.clock)
      : undefined
    const timer = timed(lease.connection, input, options.signal)
    const own = { input: timer.input, values }
    // Another server may have taken over behind a pooler.
    const checks =
      lease.pooler !== undefined &&
      !target.node.balanced &&
      !this.inTransaction &&
      classified.statement.transactionAfter === 'open'
    const sent = checks ? sendCheckedBegin(kept, own) : sendAndAsk(kept, target, own, classified, asks, timer.signal)
    return sent.then(({ answer, asked }) => {
      this.timeout = timer.stop()
      const told = this.#answerOf(answer.result, answer.error, asked)
      return stopWatching === undefined ? told : stopWatching().then(() => told)
    })
  }

  protected override factsForCommitWait({ statement: { kind, isMulti, transactionAfter } }: Classified, text: string) {
    if (kind === 'unknown' || (isMulti && transactionAfter !== 'unchanged')) return { mayCommit: COMMITS.test(text) }
    return { onlySets: kind === 'session' && !isMulti && ONLY_SETS.test(text) }
  }

  protected override ended(classified: Classified, outcome: StepOutcome<unknown>): void {
    if (outcome.authors !== undefined) this.#statements.preparedTransactions.note(classified.statement, outcome.authors)
    super.ended(classified, outcome)
  }

  /** Notes what a statement may leave on the connection, before it is sent. */
  #note({ statement, state, reachesCode }: Classified): void {
    this.lease.uses(reachesCode ? 'any' : state)
    this.#mayHoldLock ||= takesLock(statement)
    if (statement.changesReading || (state === 'any' && statement.kind !== 'session')) this.transaction.kept.searchPath = null
  }

  #answerOf(result: pg.QueryResult | undefined, error: unknown, asked?: PositionAnswer): StepAnswer<pg.QueryResult> {
    return {
      result,
      error,
      rows: result?.rows,
      isLost: error !== undefined && breaksConnection(error),
      isRefused: isServerError(error),
      // The server also answers ROLLBACK to the COMMIT of a failed transaction, and to ROLLBACK TO a savepoint.
      isRolledBack: result?.command === 'ROLLBACK',
      position: async () => shownUpTo(asked ?? (await askPosition(this.lease)), this.lease),
    }
  }
}
