/**
 * The connection that a checked-out client keeps. The core's `Transaction` has the order of events. An engine adds how
 * to send.
 *
 * - A connection to the primary: until the client is released.
 * - A connection to a replica: until its read-only transaction or its stream has ended. So it is in a dry run, if the
 *   primary has only stood in for a replica. The client's later reads then count as they would with replicas.
 */

import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import { OF_WRITE } from '../../../core/seam/consequences.ts'
import type { Transaction } from '../../../core/transaction/transaction.ts'
import type { StepAnswer, StepOutcome, StepPlan } from '../../../core/transaction/transaction-steps.ts'
import type { Bookmark } from '../../../modes/bookmarks/bookmark.ts'
import type { SessionStep } from '../../../modes/commits/session-step.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { COMMITTED } from '../../../modes/strategies/policy-terms.ts'
import type { StatementOptions } from '../options/query-options.ts'
import { isStream } from '../send/pending-statement.ts'
import { primaryReasonOf } from '../send/primary-reason-of.ts'
import { type DryRunStatement, DryRunTransaction } from '../send/read-pool/dry-run-refusals.ts'
import { countIfMoved } from '../send/read-pool/moved-reads.ts'
import type { SqlStatements } from '../send/statements.ts'
import { consequencesOf } from '../statement/consequences.ts'
import { NeedsPrimaryError, whyPrimary } from '../statement/needs-primary-error.ts'
import type { Input, NodeOf, SqlTypes, Values } from '../statement/sql-types.ts'
import { mustStayMovable } from './transactions/keep-movable.ts'
import { TransactionWrites } from './transactions/transaction-writes.ts'

/** A lease whose `release` keeps the connection, and only notes whether it may be used again. */
export type Kept<T extends SqlTypes> = T['lease'] & { isSpoiled: boolean }

/** One statement of a checked-out client. */
export interface ClientStatement<T extends SqlTypes> {
  readonly input: Input<T>
  readonly values: Values<T>
  readonly classified: T['classified']
  readonly scope: Scope
  readonly options: StatementOptions
  /** Why it runs on the primary, after a move. */
  readonly reason?: PrimaryReason
  /** See `Step.isOwn`. */
  readonly isOwn?: boolean
  /** Whether it is being retried already, so that a failed BEGIN is not sent yet again. */
  readonly isRetry?: boolean
  /** Set if it was sent before its turn: see `pipeline.ts`. */
  readonly early?: { readonly sentAt: number; readonly takeAnswer: TakeAnswer<T> }
}

/** Takes the place of `send` for a statement that the server has already. */
export type TakeAnswer<T extends SqlTypes> = () => Promise<StepAnswer<T['result']>>

/**
 * What a statement leaves in a read-only transaction on a replica:
 *
 * - `none`: nothing but table locks.
 * - `repeatable`: state that the same text makes again, such as a savepoint or a constant setting.
 * - `sets`: local settings whose values the replica must tell.
 * - `pins`: something that cannot move, such as a cursor.
 * - `needs-primary`: perhaps such a thing. So it runs on the replica only if the transaction cannot move anyway.
 */
export type Effect = 'none' | 'repeatable' | 'sets' | 'pins' | 'needs-primary'

/** The result of a statement. After a commit, the application gets it only when `acknowledge` has resolved. */
export interface StatementResult<R> {
  readonly result: R
  readonly acknowledge?: StepOutcome<R>['acknowledge']
}

export abstract class SqlHeldConnection<T extends SqlTypes, K extends Kept<T> = Kept<T>> {
  readonly transaction: Transaction<T['lease'], K>
  readonly lease: T['lease']
  readonly writes: TransactionWrites
  protected readonly target: NodeOf<T>
  /**
   * For `send` to set, if the statement has run into its time-out. The caller gets this error even after a success: a
   * cancelled COMMIT may succeed although its synchronous standbys lack it.
   */
  protected timeout: Error | undefined
  readonly #statements: SqlStatements<T>
  #mayHaveChangedCatalog = false
  #standsIn: boolean
  #staysMovable = false
  #dryRun: DryRunTransaction | undefined

  constructor(transaction: Transaction<T['lease'], K>, statements: SqlStatements<T>) {
    this.transaction = transaction
    this.lease = transaction.lease
    this.writes = new TransactionWrites(transaction, statements.reports.frequentWrites, statements.executor.log)
    this.target = statements.executor.targetOf(transaction.node)
    this.#statements = statements
    this.#standsIn = transaction.onPrimary && transaction.reads.outcome !== undefined

    const routed = transaction.reads.outcome
    if (routed !== undefined && statements.executor.context.useReplicas === false)
      this.#dryRun = new DryRunTransaction(transaction, routed, statements.dryRunRefusals)
  }

  /** Sends a statement, once. Never rejects: an error is a part of the answer. `options.signal` cancels the statement. */
  protected abstract send(statement: ClientStatement<T>, plan: StepPlan, canMove: boolean): Promise<StepAnswer<T['result']>>

  /**
   * Sends a single read or write behind those that have no answer yet. `undefined`: the driver or the connection does not allow
   * that. `needsPosition`: it may commit, and its position will probably be asked for.
   */
  protected abstract pipe(statement: ClientStatement<T>, needsPosition: boolean): TakeAnswer<T> | undefined

  /** Whether the statement asks for its connection's id. Cancelling by a replica's id would hit another connection on the primary. */
  protected abstract showsConnectionId(classified: T['classified']): boolean

  /** Whether the connection has closed. */
  abstract get isClosed(): boolean

  /** Whether other callers wait for a connection of its pool. */
  abstract get isWanted(): boolean

  /** Called when the connection begins to wait for its caller's next checkout. `giveUp` releases it at once. */
  abstract rest(giveUp: () => void): void

  /** Ends {@link rest}. */
  abstract wake(): void

  /** Emits `release` and `acquire` when the connection passes to the next checkout, because a listener may set that one's tenant. */
  abstract announceNextUser(): void

  /** Whether it is the only connection of its pool, and {@link resetExceptLocks} works on it. */
  get keepsLocksThroughReset(): boolean {
    return false
  }

  /** Removes all state but advisory locks, outside a transaction. If that fails, closes the connection. Never rejects. */
  async resetExceptLocks(): Promise<void> {
    this.cut()
  }

  get inTransaction(): boolean {
    return this.transaction.isOpen
  }

  get onPrimary(): boolean {
    return this.transaction.onPrimary
  }

  /** Whether the open transaction can only be rolled back. Keep no copy: {@link abort} changes it between two statements. */
  get hasFailed(): boolean {
    return this.transaction.hasFailed
  }

  /** Whether the ladder has chosen the primary, and a replica could have run every statement so far. */
  get standsIn(): boolean {
    return this.#standsIn
  }

  /** Whether the rule of `keep-movable.ts` applies to the transaction for which the ladder has chosen this server. */
  get staysMovable(): boolean {
    return this.#staysMovable
  }

  /** Whether the client must keep this connection. */
  get isNeeded(): boolean {
    return this.inTransaction || (this.onPrimary && !(this.#standsIn && this.#statements.executor.context.useReplicas === false))
  }

  /** From now on, the client needs this connection to the primary for its own sake. */
  pin(): void {
    if (!this.#standsIn) return
    this.#standsIn = false
    this.transaction.reads.clear()
    this.setBookmark(undefined)
  }

  /** See `TrackedTransactions.setBookmark`. */
  setBookmark(bookmark: Bookmark | undefined): void {
    this.#statements.executor.modes.transactions.setBookmark(this.transaction, bookmark)
  }

  /** See `TrackedTransactions.waitForOtherRegions`. */
  waitForOtherRegions(classified: T['classified'], scope: Scope, signal?: AbortSignal): Promise<void> | undefined {
    return this.#statements.executor.modes.transactions.waitForOtherRegions(
      this.transaction,
      classified,
      sessionOf(scope),
      signal,
    )
  }

  /** Whether the connection must not be used again. */
  get isSpoiled(): boolean {
    return this.transaction.kept.isSpoiled || this.transaction.isLost
  }

  /** Whether a statement has failed because the connection has ended, and its transaction with it. */
  get isBroken(): boolean {
    return this.transaction.isLost
  }

  /** Whether the application has ended the connection on purpose. No other server takes its transaction over then. */
  get isEnded(): boolean {
    return this.transaction.kept.isSpoiled
  }

  /** Whether the transaction has not read yet. */
  get isReplaceable(): boolean {
    return this.transaction.isFresh && !this.isSpoiled
  }

  effectOf({ classified: { statement, standby, forced, state } }: ClientStatement<T>): Effect {
    if (statement.isSkimmed && !forced) return 'needs-primary'
    if (statement.kind === 'begin' || (statement.kind === 'session' && state === 'none')) return 'repeatable'
    return statement.kind === 'end' || statement.looksBack || (standby && !forced) ? 'none' : 'pins'
  }

  /** Whether a replica answers the statement as the primary would, and its transaction can still move afterwards. */
  isPortable(sent: ClientStatement<T>): boolean {
    const { kind, transactionAfter, onlySetsLocally } = sent.classified.statement
    const effect = this.effectOf(sent)
    if (effect === 'pins' || effect === 'needs-primary') return false
    if (kind === 'end') return transactionAfter === 'closed'
    return sent.classified.standby || onlySetsLocally === true || kind === 'begin' || kind === 'session'
  }

  /** Returns the statement that leaves on another connection what `statement` has just left on this one. */
  carry(statement: ClientStatement<T>, _effect: Effect): ClientStatement<T> | Promise<ClientStatement<T>> {
    return statement
  }

  /** Makes the server refuse another access mode or isolation level, as after a read. MySQL does so from BEGIN on. */
  async fixModes(_options: StatementOptions): Promise<void> {}

  /** Leaves the open transaction as a statement's error would. In MySQL that changes nothing. Never rejects. */
  async abort(): Promise<void> {}

  /** Whether a statement may be sent on this connection. */
  takes(classified: T['classified']): boolean {
    return this.onPrimary || this.replicaTakes(classified)
  }

  /** A replica takes reads, and statements about the open transaction. */
  replicaTakes({ statement, standby, state, isPending }: T['classified']): boolean {
    if (standby) return true
    // The catalog cannot be read. If the transaction cannot move any more, the server refuses what would write.
    if (isPending && !this.transaction.isFresh && !statement.leavesState) return true
    if (statement.isSkimmed) return true
    const { kind, transactionAfter } = statement
    return kind === 'begin' || (kind === 'end' && transactionAfter === 'closed') || (kind === 'session' && state === 'none')
  }

  /** Runs a single read outside a transaction, like any read on the primary, but on this connection. */
  read({ scope, input, values, options }: ClientStatement<T>): Promise<T['result']> {
    const { kept, node } = this.transaction
    return this.#statements.run(scope, input, values, options, { lease: kept, node })
  }

  /**
   * Runs one statement. Rejects with the driver's error or the signal's reason. Rejects with {@link
   * NeedsPrimaryError} when this replica cannot run the statement: nothing was sent then. `canMove`: see `Step.canMove`.
   */
  async query(statement: ClientStatement<T>, canMove = false): Promise<StatementResult<T['result']>> {
    const { classified, options } = statement
    options.signal?.throwIfAborted()
    const text = this.#statements.textOf(statement.input)
    const step = this.#stepOf(statement, text, canMove)
    const send = (plan: StepPlan) =>
      this.#noteSent(statement, statement.early?.takeAnswer() ?? this.send(statement, plan, canMove))
    const outcome = await this.transaction.run(step, send)
    this.ended(classified, outcome)
    this.#noteServed(statement, text, outcome)
    this.writes.note(statement, step, text, outcome)
    if (outcome.error !== undefined) throw outcome.error
    const { timeout } = this
    if (timeout === undefined) return outcome
    await this.transaction.held
    throw timeout
  }

  /** Sends a statement before its turn, and returns what is left of {@link query}. `undefined`: nothing was sent. */
  sendEarly(statement: ClientStatement<T>): (() => Promise<StatementResult<T['result']>>) | undefined {
    const { scope, classified, options } = statement
    const { executor } = this.#statements
    const { clock, commitWait } = executor
    // A position query must directly follow each of that session's reads.
    if (sessionOf(scope)?.guarantee === 'monotonic-reads') return undefined

    // A write's own policy may refuse it at its turn.
    const policy = options.writePolicy ?? sessionOf(executor.authorOf(scope, OF_WRITE))?.writePolicy
    if (!classified.standby && policy !== undefined && policy !== COMMITTED) return undefined

    const mayCommit = !this.inTransaction && !classified.standby
    const isTracked = sessionOf(scope) !== undefined || scope === 'eventual' || commitWait !== undefined
    const sentAt = clock.now()
    const takeAnswer = this.pipe(statement, mayCommit && isTracked)
    if (takeAnswer === undefined) return undefined

    return async () => {
      await this.transaction.held
      return await this.query({ ...statement, early: { sentAt, takeAnswer } }, !this.onPrimary)
    }
  }

  /**
   * Runs a cursor or a stream to its end (see `Transaction.stream`), and waits for the write policy if it has committed.
   * Resolves to the error that the application must get, if any.
   */
  protected async stream(
    statement: ClientStatement<T>,
    send: (onEnd: () => void) => Promise<StepAnswer<unknown>>,
  ): Promise<unknown> {
    const step = this.#stepOf(statement, undefined, false)
    const outcome = await this.transaction.stream(step, onEnd => this.#noteSent(statement, send(onEnd)))
    this.ended(statement.classified, outcome)
    const text = this.#statements.textOf(statement.input)
    this.#noteServed(statement, text, outcome)
    this.writes.note(statement, step, text, outcome)
    if (outcome.error !== undefined) return outcome.error
    if (step.consequences?.getsPolicy === 'in-transaction') return undefined

    const acknowledged = outcome.acknowledge?.(statement.options.signal)
    if (acknowledged !== undefined) statement.options.logEntry?.noteHeld()
    return acknowledged?.catch((notApplied: unknown) => notApplied)
  }

  /** Gives the connection back. The engine's lease clears its state before the next user gets it. */
  release(discard: boolean): void {
    this.transaction.release(discard || this.isSpoiled)
  }

  /** Rolls back a transaction that has moved, and gives the connection back. Never rejects. */
  async leave(): Promise<void> {
    await this.rollBack()
    this.release(this.inTransaction)
  }

  /** Rolls back a transaction that has written nothing, if its server answers. Never rejects. */
  async rollBack(): Promise<void> {
    const rollback = { input: 'ROLLBACK', values: undefined, scope: 'primary', options: {} } as const
    if (!this.isSpoiled && this.transaction.node.health.reachable)
      await this.query({ ...rollback, classified: this.#statements.classify('ROLLBACK') }, !this.onPrimary).catch(() => {})
  }

  /** Closes the connection. A running statement fails at once. */
  cut(): void {
    this.target.cut(this.lease)
  }

  /** Called after each statement, before the application hears of it. */
  protected ended(_classified: T['classified'], { isOpen }: StepOutcome<unknown>): void {
    if (!isOpen) this.#dryRun = undefined
    if (!isOpen && this.isNeeded) this.#standsIn = false
    if (isOpen || !this.#mayHaveChangedCatalog) return
    this.#mayHaveChangedCatalog = false
    this.#statements.classifier.invalidate()
    this.#statements.stateReader.invalidate()
  }

  /** Whether the text may commit, for commit wait. `undefined`: the classification decides, and more statements wait than must. */
  protected mayCommit(_classified: T['classified'], _text: string): boolean | undefined {
    return undefined
  }

  /** Whether it is a SET in the form of a SELECT. Like our own statements it counts as no read, or it would inflate the offload. */
  protected isSetting(_classified: T['classified']): boolean {
    return false
  }

  #noteSent<A>({ options }: ClientStatement<T>, answer: Promise<A>): Promise<A> {
    return options.logEntry?.sentTo(this.transaction.node, answer) ?? answer
  }

  #noteServed(sent: ClientStatement<T>, text: string | undefined, { served, error, durationMs }: StepOutcome<unknown>): void {
    const { scope, options, isOwn } = sent
    if (this.onPrimary && error === undefined && !isOwn) countIfMoved(this.#statements, sent, text, durationMs)
    if (served === undefined) return
    this.#statements.reports.noteServed(scope, text, served, durationMs)

    // The first read's outcome also has the wait of its BEGIN, which the log has shown already.
    const entry = options.logEntry
    if (entry) entry.reason = served.reason
  }

  /**
   * Whether a transaction of `db.replica.pool` that cannot move lets its replica try a read, such as one with a volatile function.
   * A plain read pool did, and the server refuses what would write.
   */
  #mayTryOnReplica({ classified, options }: ClientStatement<T>): boolean {
    const { kind, leavesState, hint } = classified.statement
    const isReadForReplica = options.side === 'replica' && kind === 'read' && hint !== 'primary'
    return isReadForReplica && !leavesState && !this.showsConnectionId(classified)
  }

  #asOnReplica(sent: ClientStatement<T>): DryRunStatement {
    const { scope, input, classified } = sent
    const effect = this.effectOf(sent)
    const replicaTakes = this.replicaTakes(classified)
    return {
      scope,
      classified,
      text: this.#statements.textOf(input) ?? '',
      replicaTakes: replicaTakes || this.#mayTryOnReplica(sent),
      prefersPrimary: effect === 'needs-primary' || !replicaTakes,
      pins: effect === 'pins',
      staysMovable: this.#staysMovable,
    }
  }

  /** Notes what the statement means for this connection, and describes it to the core. Throws if a replica cannot run it. */
  #stepOf(sent: ClientStatement<T>, text: string | undefined, canMove: boolean): SessionStep {
    const { classified, scope, options, isOwn } = sent
    const { statement } = classified

    if (statement.kind === 'begin' && !this.inTransaction) this.#staysMovable = mustStayMovable(sent, this.#statements)
    this.#dryRun?.add(this.#asOnReplica(sent))
    // On a replica, this statement would have moved its transaction, and would have got a reason of its own.
    const wouldMove = this.#standsIn && !this.isPortable(sent)
    const hasOwnReason = wouldMove || (this.onPrimary && !this.inTransaction)
    if (wouldMove) this.pin()
    const isLeftToReplica = !this.onPrimary && this.#mayTryOnReplica(sent)
    if (!this.takes(classified) && !isLeftToReplica) throw new NeedsPrimaryError(whyPrimary(classified))
    this.#mayHaveChangedCatalog ||= statement.changesCatalog

    // Otherwise SET LOCAL and SET TRANSACTION would count as writes, and the session's next reads would wait for them.
    const standby = classified.standby || isLeftToReplica || this.#standsIn || statement.modes !== undefined
    const hasCommitWait = text !== undefined && this.#statements.executor.commitWait !== undefined
    const consequences = consequencesOf(classified, { path: text === undefined ? 'cursor' : 'kept', standby, hasCommitWait })

    return {
      statement,
      standby,
      session: sessionOf(this.#statements.executor.authorOf(scope, consequences)),
      scopes: standby ? undefined : this.#statements.scopesOf(classified, options),
      writePolicy: options.writePolicy,
      consequences,
      cache: options.cache,
      reason: sent.reason ?? (hasOwnReason ? primaryReasonOf(sent, this.#statements.executor.cluster, true, text) : undefined),
      guarantee: options.guarantee ?? (scope === 'latest' || scope === 'commit-wait' ? scope : undefined),
      isOwn: isOwn || this.isSetting(classified),
      side: options.side,
      share: options.share,
      showsReplicatedRows: classified.showsReplicatedRows,
      canMove,
      sentAt: standby ? undefined : sent.early?.sentAt,
      isStream: isStream(sent.input),
      mayCommit: hasCommitWait ? this.mayCommit(classified, text) : undefined,
    }
  }
}

export function sessionOf(scope: Scope): Session | undefined {
  return typeof scope === 'object' ? scope : undefined
}
