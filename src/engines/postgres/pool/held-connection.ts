/** Sends the statements of a checked-out client on the connection that it keeps. */

import type pg from 'pg'
import type { Transaction } from '../../../core/transaction/transaction.ts'
import type { StepAnswer, StepOutcome, StepPlan, TransactionLink } from '../../../core/transaction/transaction-steps.ts'
import { usesRemoteApply } from '../../../modes/strategies/policy-terms.ts'
import { separatePoolOf } from '../../sql/connections/separate-pools.ts'
import {
  type ClientStatement,
  type Effect,
  SqlHeldConnection,
  type StatementResult,
  type TakeAnswer,
} from '../../sql/pool/held-connection.ts'
import { keepsSnapshot } from '../../sql/pool/transactions/keep-movable.ts'
import { asksForReplica } from '../../sql/statement/classified.ts'
import type { Lease } from '../connections/application/lease.ts'
import { beginWithSettings, settingsOf } from '../connections/application/transaction-settings.ts'
import type { PooledRow } from '../connections/identify/pooler.ts'
import { settleOnFailure } from '../driver/cursors/cursor-failure.ts'
import { type Ending, holdRows, type Submittable, sendSubmittable, whenSettled } from '../driver/cursors/submittable.ts'
import { allowExit, hasAllAnswers, isDestroyed, isPipelined, type QueryInput, send, sendAndWait } from '../driver/driver.ts'
import { breaksConnection, isDriverTimeout, isServerError, rerouteReasonOf } from '../driver/driver-errors.ts'
import type { Fetches } from '../driver/plan.ts'
import type { Reply } from '../driver/steps.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import { finish, finishForError } from '../send/interrupt.ts'
import { endLongCommit, REMOTE_APPLY_LOCAL } from '../send/remote-apply.ts'
import { cancelOn } from '../send/routed-reads.ts'
import { positionIn, queryPosition, sendStatement } from '../send/send.ts'
import type { CarriedSettings } from '../send/settings/carried-settings.ts'
import { byValues, copyOf, effectOf, maySetRole } from '../send/settings/local-settings.ts'
import type { Statements } from '../send/statements.ts'
import { ServerReplacedError } from '../server/answerer.ts'
import { OWN_TYPES } from '../server/own-types.ts'
import type { Classified } from '../statement/classified.ts'
import { KeptLease } from './kept-lease.ts'
import { takesLock, warnOfLeftLock } from './left-locks.ts'
import { type Answer, isDirect, mayPipe, sendAlone } from './send-alone.ts'
import { readWithTimeout, watch } from './timed-statement.ts'

/** Words by which a text can commit. */
const COMMITS = /\b(commit|end|prepare)\b/i
/** SHOW takes no snapshot. */
const ISOLATION = { text: 'SHOW transaction_isolation', types: OWN_TYPES }
const FAIL = "SELECT 'Tidemark: an earlier statement of this transaction has failed'::pg_catalog.int4"
const ABORTED =
  "the transaction was rolled back: Tidemark's position query in it failed, possibly because of a timeout or a cancel request"

export const TRANSACTION_LINK: TransactionLink<Lease, KeptLease> = {
  keep: lease => new KeptLease(lease),
  statusOf({ connection }) {
    const status = connection.getTransactionStatus?.() ?? 'I'
    return status === 'I' ? 'idle' : status === 'T' ? 'open' : 'failed'
  },
}

export class HeldConnection extends SqlHeldConnection<PostgresTypes, KeptLease> {
  readonly #statements: Statements
  #mayHoldLock = false
  #isTerminated = false
  /** An error has told that the connection ends. Its socket may still be open. */
  #hasFatalError = false
  /** Whether a statement may have left any state, and the lease has not been told yet. */
  #leavesAny = false
  /** The error of one of our own statements, which has aborted the application's transaction. */
  #ownError: Error | undefined
  /** Whether the application has got an error in the open transaction. */
  #hasReturnedError = false
  /** The connection was lost before {@link abort} reached the server, so its last status is still that of a healthy transaction. */
  #isAbortLost = false
  /** The client's settings, as long as the connection gets them for each transaction. */
  #settings: CarriedSettings | undefined

  constructor(transaction: Transaction<Lease, KeptLease>, statements: Statements, settings?: CarriedSettings) {
    super(transaction, statements)
    this.#statements = statements
    this.#settings = settings
  }

  get isClosed(): boolean {
    return isDestroyed(this.lease.connection)
  }

  get isWanted(): boolean {
    return this.target.hasQueueFor(this.lease.connection)
  }

  override get keepsLocksThroughReset(): boolean {
    return this.lease.keepsLocksThroughReset === true
  }

  override async resetExceptLocks(): Promise<void> {
    await this.lease.resetExceptLocks?.()
  }

  /** A plain pool would count the connection as idle. */
  rest(): void {
    if (this.target.pool.options.allowExitOnIdle) allowExit(this.lease.connection)
  }

  wake(): void {
    if (this.target.pool.options.allowExitOnIdle) (this.lease.connection as { ref?(): void }).ref?.()
  }

  /** The application hears these events only from a pool of its own. Tidemark's pools emit them for each client. */
  announceNextUser(): void {
    const { owned, pool } = this.target
    const { connection } = this.lease
    if (owned || separatePoolOf(connection) !== undefined) return

    pool.emit('release', undefined, connection)
    pool.emit('acquire', connection)
  }

  /** Whether a cursor needs a transaction: to stay on one server behind a pooler, or to get the client's settings. */
  get enclosesCursors(): boolean {
    return this.lease.pooler !== undefined || (this.#settings !== undefined && !this.onPrimary)
  }

  /**
   * Makes the client's settings for the primary's whole session, before a statement or a transaction that may change them.
   * Settings for each transaction would hide that change. If this rejects, the statement must not run.
   */
  keepSettings(): Promise<void> | undefined {
    if (this.#settings === undefined || !this.onPrimary) return undefined
    this.lease.uses('any')
    return sendAndWait(this.lease.connection, this.#settings.commands('SESSION').join('; ')).then(() => {
      this.#settings = undefined
    })
  }

  override query(statement: ClientStatement<PostgresTypes>, canMove = false): Promise<StatementResult<pg.QueryResult>> {
    const { statement: facts, state, reachesCode } = statement.classified
    const isPlainWrite = facts.targets.length > 0 && state !== 'any' && !reachesCode
    const keeping = isPlainWrite ? undefined : this.keepSettings()
    return keeping === undefined ? super.query(statement, canMove) : keeping.then(() => super.query(statement, canMove))
  }

  /** A replica also shows its settings and estimates. And it takes writes to tables, which it refuses with the server's own error. */
  override replicaTakes(classified: Classified): boolean {
    const { statement, state } = classified
    if (super.replicaTakes(classified) || statement.onlySetsLocally || statement.targets.length > 0) return true
    if (classified.isApproximate) return true
    // A failed transaction refuses every single statement but its end.
    const isRefused = this.transaction.hasFailed && !statement.isMulti && statement.kind !== 'end' && statement.kind !== 'unknown'
    return isRefused || (statement.showsSettings && state === 'none' && statement.hint !== 'primary')
  }

  /** The driver has errors of its own, as from a type parser. The server's transaction goes on after those. */
  override get isBroken(): boolean {
    return super.isBroken && (this.#hasFatalError || isDestroyed(this.lease.connection))
  }

  override get hasFailed(): boolean {
    return super.hasFailed || this.#isAbortLost
  }

  override get isEnded(): boolean {
    return this.#isTerminated
  }

  override effectOf(statement: ClientStatement<PostgresTypes>): Effect {
    const isolation = this.staysMovable ? statement.classified.statement.modes?.isolation : undefined
    return isolation !== undefined && keepsSnapshot(isolation) ? 'needs-primary' : effectOf(statement)
  }

  override carry(statement: ClientStatement<PostgresTypes>, effect: Effect) {
    return effect === 'sets' ? byValues(statement, async query => (await this.query(query, true)).result) : copyOf(statement)
  }

  /** PostgreSQL fixes them at the first snapshot. */
  override async fixModes(options: ClientStatement<PostgresTypes>['options']): Promise<void> {
    const classified = this.#statements.classify('SELECT')
    await this.query({ input: 'SELECT', values: undefined, classified, scope: 'primary', options, isOwn: true })
  }

  override async abort(): Promise<void> {
    if (!this.inTransaction || this.hasFailed) return

    const classified = this.#statements.classify('SELECT', { on: 'replica' })
    await this.query(
      { input: FAIL, values: undefined, classified, scope: 'primary', options: {}, isOwn: true },
      !this.onPrimary,
    ).catch(() => {})
    this.#isAbortLost = !this.transaction.hasFailed
  }

  override read(statement: ClientStatement<PostgresTypes>): Promise<pg.QueryResult> {
    const keeping = this.keepSettings()
    if (keeping !== undefined) return keeping.then(() => this.read(statement))
    const { classified, options } = statement
    this.#mayHoldLock ||= takesLock(classified.statement)
    this.#noteRole(statement)

    return readWithTimeout(this.lease.connection, statement.input, options.signal, (input, signal) =>
      super.read({ ...statement, input, options: { ...options, signal } }),
    )
  }

  /** Runs a cursor or a stream to its end. Resolves to the error that the cursor or stream got, if any. */
  async submit(submittable: Submittable, statement: ClientStatement<PostgresTypes>): Promise<unknown> {
    const { classified } = statement

    let finishSubmittable: Ending['finish'] = () => {}
    const failure = await this.stream(statement, async onEnd => {
      this.#note(statement)
      const commitsAtEnd = this.inTransaction ? classified.statement.commits : !classified.standby
      if (commitsAtEnd && this.#statements.executor.commitWait !== undefined) holdRows(submittable)
      settleOnFailure(submittable, commitsAtEnd)
      // The application hears of an error at once, before the stream has ended.
      const holdError = () => (commitsAtEnd ? this.#statements.executor.commitWait?.hold() : undefined)
      const begin = beginWithSettings(this.lease.connection)
      if (begin !== undefined) await sendAndWait(this.lease.connection, begin).catch(() => this.cut())
      const sent = await sendSubmittable(this.lease.connection, submittable, onEnd, holdError).catch(problem => {
        this.transaction.kept.isSpoiled = true
        throw problem
      })
      const { error } = sent
      finishSubmittable = sent.finish
      // The cursor may still be open on the server, and later statements would wait behind it. So the server ends the
      // connection.
      if (isDriverTimeout(error)) await this.target.terminate(this.lease)
      if (error !== undefined && breaksConnection(error)) this.cut()
      else if (begin !== undefined) await sendAndWait(this.lease.connection, 'COMMIT').catch(() => this.cut())
      return this.#answerOf(undefined, error)
    })

    finishSubmittable(failure)
    return failure
  }

  override release(discard: boolean): void {
    const { lease } = this
    if (this.inTransaction || this.#leavesAny) lease.uses('any')
    // Through a pooler the internal query may reach another database session.
    if (!this.inTransaction && this.#mayHoldLock && !discard && !this.isSpoiled && lease.pooler === undefined)
      warnOfLeftLock(lease.connection, this.#statements.executor.log)
    super.release(discard)
  }

  /** Asks the server to end the running statement. `terminate`: and the connection. */
  cancel(terminate: boolean): Promise<void> {
    this.#isTerminated ||= terminate
    return cancelOn(this.lease, this.target, terminate)
  }

  protected send(
    statement: ClientStatement<PostgresTypes>,
    plan: StepPlan,
    canMove: boolean,
  ): Promise<StepAnswer<pg.QueryResult>> {
    if (this.#hasReturnedError && !this.inTransaction) this.#hasReturnedError = false
    const needsNothing = !plan.asks && plan.policy === undefined && !canMove && this.#settings === undefined
    if (needsNothing && this.onPrimary && isDirect(this.lease)) return this.#passThrough(statement)

    const before = usesRemoteApply(plan.policy) ? this.#sendOwn(REMOTE_APPLY_LOCAL) : this.#beforeRead(statement, canMove)
    const waits = before !== undefined && !isPipelined(this.lease.connection)
    return waits ? before.then(() => this.#send(statement, plan)) : this.#send(statement, plan)
  }

  /** The usual statement of a pinned client. Nothing of Tidemark's travels with it, so it goes straight to the driver. */
  #passThrough(sent: ClientStatement<PostgresTypes>): Promise<StepAnswer<pg.QueryResult>> {
    this.#note(sent)
    const { sending, timer } = watch(sent, this.transaction.kept, this.target)

    return new Promise(resolve => {
      sendAlone(this.lease.connection, sent, timer, reply =>
        finish(sending, reply.error, failure => {
          this.timeout = timer?.stop()
          resolve(this.#answerOf(reply.result, this.#errorOf(failure, reply, sent.classified)))
        }),
      )
    })
  }

  protected pipe(statement: ClientStatement<PostgresTypes>, needsPosition: boolean): TakeAnswer<PostgresTypes> | undefined {
    const { kept: lease } = this.transaction
    if (this.#settings !== undefined || !mayPipe(lease, statement)) return undefined

    this.#note(statement)
    const replying = new Promise<Answer>(resolve => sendAlone(lease.connection, statement, undefined, resolve))
    const position = needsPosition ? queryPosition(lease) : undefined

    return async () => {
      const { result, error } = await replying
      this.timeout = undefined
      const answer = this.#answerOf(result, finishForError({ lease, target: this.target, interrupt: undefined }, error))
      return position === undefined ? answer : { ...answer, position: () => position }
    }
  }

  /** A failed check of the read's functions moves the transaction. Where it cannot move, the check would only fail the read. */
  #beforeRead({ classified, options }: ClientStatement<PostgresTypes>, canMove: boolean): Promise<unknown> | undefined {
    const isolation = this.queryIsolation(classified)
    const { versionCheck } = classified
    if (versionCheck === undefined || !canMove || asksForReplica(classified, options)) return isolation

    const check = () => this.#sendOwn({ text: versionCheck, types: OWN_TYPES })
    return isolation === undefined || isPipelined(this.lease.connection) ? check() : isolation.then(check)
  }

  /**
   * Whether a transaction on a replica can move depends on its isolation level. Its first snapshot fixes that.
   * Resolves to the query's error, if any.
   */
  queryIsolation({ statement }: Classified): Promise<unknown> | undefined {
    const { transaction } = this
    if (this.onPrimary || !statement.takesSnapshot || transaction.keepsSnapshot !== undefined) return undefined
    return this.#sendOwn(ISOLATION, ({ rows }) => {
      transaction.keepsSnapshot = !rows[0].transaction_isolation.startsWith('read ')
    })
  }

  /** Sends a statement of our own in the open transaction. If it fails, the server refuses the application's next one. */
  #sendOwn(input: QueryInput, take?: (result: pg.QueryResult) => void): Promise<unknown> | undefined {
    if (!this.inTransaction || this.transaction.hasFailed) return undefined
    return new Promise(resolve => {
      send(this.lease.connection, input, undefined, (error, result) => {
        if (error) this.#ownError = error
        else take?.(result)
        resolve(error ?? undefined)
      })
    })
  }

  /**
   * The error that the application gets, also if one of our statements has aborted its transaction. The server would only say
   * that the transaction is aborted, or answer the COMMIT with ROLLBACK and no error.
   */
  #errorOf(error: unknown, { result, positionError }: Answer, { statement }: Classified): unknown {
    const isAbortedBehind = error === undefined && !this.onPrimary && this.inTransaction && statement.kind !== 'end'
    const own = this.#ownError ?? (isAbortedBehind ? positionError : undefined)
    this.#ownError = undefined
    if (own !== undefined || error !== undefined) return own ?? error
    return statement.commits && result?.command === 'ROLLBACK' && !this.#hasReturnedError ? new Error(ABORTED) : undefined
  }

  #settingsFor({ statement }: Classified): readonly string[] | undefined {
    if (this.inTransaction) return undefined
    if (statement.kind !== 'begin') return this.#settings && [this.#settings.forStatement]
    const settings = this.#settings?.commands('LOCAL')
    // The replica may have been promoted, or its address may lead to the primary. No session would know of a write there.
    return this.onPrimary || statement.readOnly ? settings : [...(settings ?? []), 'SET TRANSACTION READ ONLY']
  }

  #fetchesFor({ statement }: Classified, needsPosition: boolean): Fetches {
    // Another server may have taken over behind a pooler.
    const mayBeReplaced = this.lease.pooler !== undefined && !this.target.node.balanced
    if (mayBeReplaced && !this.inTransaction && statement.transactionAfter === 'open') return 'begin'
    return !needsPosition ? 'nothing' : this.onPrimary ? 'commit' : 'bound'
  }

  #send(sent: ClientStatement<PostgresTypes>, { asks: needsPosition, policy }: StepPlan): Promise<StepAnswer<pg.QueryResult>> {
    const { input, values, classified } = sent
    const { target } = this
    const { kept: lease } = this.transaction
    this.#note(sent)
    const stopWatching =
      policy && usesRemoteApply(policy)
        ? endLongCommit(this.lease, target, policy.timeoutMs, this.#statements.executor.clock)
        : undefined
    const { sending, timer } = watch(sent, lease, target)

    const fetches = this.#fetchesFor(classified, needsPosition)
    const settings = this.#settingsFor(classified)
    const onAnswer = timer?.noteAnswer
    return new Promise(resolve => {
      const end = (reply: Reply) =>
        finish(sending, reply.error, failure => {
          this.timeout = timer?.stop()
          const isReplaced = fetches === 'begin' && !lease.pooler!.noteAnswer(reply.position as PooledRow, lease.identity)
          const error = this.#errorOf(failure ?? (isReplaced ? new ServerReplacedError() : undefined), reply, classified)
          const positionReply = fetches === 'commit' || fetches === 'bound' ? reply : undefined
          const answer = this.#answerOf(reply.result, error, positionReply)
          resolve(stopWatching === undefined ? answer : stopWatching().then(() => answer))
        })
      sendStatement(
        lease,
        { input, values, timeoutMs: timer?.timeoutMs, statement: classified.statement, fetches, settings, onAnswer },
        reply => {
          // The error of a request with several statements is told a moment later, perhaps after the server's last message.
          const hasSettings = settings !== undefined || settingsOf(lease.connection).length > 0
          const isSettled = fetches !== 'nothing' || (hasSettings && hasAllAnswers(lease.connection))
          if (!isSettled && reply.error !== undefined) whenSettled(lease.connection, reply.error, () => end(reply))
          else end(reply)
        },
      )
    })
  }

  protected showsConnectionId({ statement }: Classified): boolean {
    return statement.functions.some(({ name }) => name === 'pg_backend_pid')
  }

  protected override mayCommit({ statement }: Classified, text: string): boolean | undefined {
    const { kind, isMulti, transactionAfter } = statement
    return kind === 'unknown' || (isMulti && transactionAfter !== 'unchanged') ? COMMITS.test(text) : undefined
  }

  protected override isSetting({ statement, reachesCode }: Classified): boolean {
    return statement.onlySetsLocally || (statement.sets.length > 0 && statement.relations.length === 0 && !reachesCode)
  }

  protected override ended(classified: Classified, outcome: StepOutcome<unknown>): void {
    if (outcome.isCommitted && classified.statement.prepared !== undefined) {
      const { preparedTransactions, executor } = this.#statements
      preparedTransactions.note(classified.statement, executor.modes.transactions.authorsOf(this.transaction))
    }
    super.ended(classified, outcome)
  }

  /** Notes what a statement may leave on the connection, before it is sent. */
  #note(sent: ClientStatement<PostgresTypes>): void {
    const { statement, state, reachesCode } = sent.classified
    this.#leavesAny ||= reachesCode === true || state === 'any'
    // The lease may send DISCARD SEQUENCES. That would take the snapshot before a LOCK or a SET TRANSACTION, or fail.
    const waits = this.inTransaction && (!statement.takesSnapshot || this.transaction.hasFailed)
    if (!waits) this.lease.usesSequences(sent.classified)
    else if (statement.isMulti) this.lease.usesSequences({ ...sent.classified, readsSequences: false })
    this.lease.uses(this.#leavesAny ? 'any' : state)
    this.#mayHoldLock ||= takesLock(statement)
    if (statement.changesReading || (state === 'any' && statement.kind !== 'session')) this.transaction.kept.searchPath = null
    this.#noteRole(sent)
  }

  /** A function may set the role, too, and then it runs on the primary. Only on a replica does a wrong guess cost anything. */
  #noteRole(sent: ClientStatement<PostgresTypes>): void {
    const { state, reachesCode } = sent.classified
    const mayLeaveState = reachesCode === true || state === 'any'
    this.transaction.kept.mayHaveOtherRole ||= maySetRole(sent) || (this.onPrimary && mayLeaveState)
  }

  #answerOf(result: pg.QueryResult | undefined, error: unknown, positionReply?: Reply): StepAnswer<pg.QueryResult> {
    const position = () =>
      positionReply === undefined ? queryPosition(this.transaction.kept) : positionIn(positionReply.position, this.lease)
    // The server also answers ROLLBACK to the COMMIT of a failed transaction, and to ROLLBACK TO a savepoint.
    if (error === undefined) return { result, rows: result?.rows, isRolledBack: result?.command === 'ROLLBACK', position }

    this.#hasReturnedError = true
    this.#hasFatalError ||= isServerError(error) ? breaksConnection(error) : rerouteReasonOf(error, true) !== undefined
    return { error, isLost: breaksConnection(error), isRefused: isServerError(error), position }
  }
}
