/**
 * The connection that a checked-out client keeps. The core's `Transaction` has the order of events. An engine adds how
 * to send.
 *
 * - A connection to the primary: until the client is released.
 * - A connection to a replica: until its read-only transaction or its stream has ended.
 */
import type { Scope } from '../../core/execution/execution-context.js'
import type { Transaction } from '../../core/execution/transaction.js'
import type { Step, StepAnswer, StepOutcome, StepPlan } from '../../core/execution/transaction-steps.js'
import type { Session } from '../../core/session/session.js'
import type { SqlClassified } from './classified.js'
import { NeedsPrimaryError } from './needs-primary-error.js'
import type { QueryOptions } from './query-options.js'
import type { Input, NodeOf, SqlTypes, Values } from './sql-types.js'
import type { SqlStatements } from './statements.js'

/** A lease whose `release` keeps the connection, and only notes whether it may be used again. */
export type Kept<T extends SqlTypes> = T['lease'] & { isSpoiled: boolean }

/** One statement of a checked-out client. */
export interface ClientStatement<T extends SqlTypes> {
  readonly input: Input<T>
  readonly values: Values<T>
  readonly classified: T['classified']
  readonly scope: Scope
  readonly options: QueryOptions
}

/** The result of a statement. After a commit, the application gets it only when `acknowledge` has resolved. */
export interface StatementResult<R> {
  readonly result: R
  readonly acknowledge?: StepOutcome<R>['acknowledge']
}

export abstract class SqlTiedConnection<T extends SqlTypes, K extends Kept<T> = Kept<T>> {
  readonly transaction: Transaction<T['lease'], K>
  protected readonly target: NodeOf<T>
  /**
   * For `send` to set, if the statement has run into its time-out. The caller gets this error even after a success: a
   * cancelled COMMIT may succeed although its synchronous standbys lack it.
   */
  protected timeout: Error | undefined
  readonly #statements: SqlStatements<T>
  #mayHaveChangedCatalog = false

  constructor(transaction: Transaction<T['lease'], K>, statements: SqlStatements<T>) {
    this.transaction = transaction
    this.target = statements.executor.targetOf(transaction.node)
    this.#statements = statements
  }

  /** Sends a statement, once. Never rejects: an error is a part of the answer. `options.signal` cancels the statement. */
  protected abstract send(statement: ClientStatement<T>, plan: StepPlan): Promise<StepAnswer<T['result']>>

  get lease(): T['lease'] {
    return this.transaction.lease
  }

  get inTransaction(): boolean {
    return this.transaction.isOpen
  }

  get onPrimary(): boolean {
    return this.transaction.onPrimary
  }

  /** Whether the client must keep this connection. */
  get isNeeded(): boolean {
    return this.onPrimary || this.inTransaction
  }

  /** Whether the connection must not be used again. */
  get isSpoiled(): boolean {
    return this.transaction.kept.isSpoiled || this.transaction.isLost
  }

  /** Whether the client can change to a connection to the primary without noticing a difference. */
  get isReplaceable(): boolean {
    return this.transaction.isFresh && !this.onPrimary && !this.isSpoiled
  }

  /**
   * Whether a statement may be sent on this connection. The primary takes every statement. A replica takes reads, and
   * statements about the open transaction.
   */
  takes({ statement, standby, state, isPending }: T['classified']): boolean {
    if (this.onPrimary || standby) return true
    // The catalog cannot be read, and the transaction cannot move any more. The server refuses what would write.
    if (isPending && !this.transaction.isFresh && !statement.leavesState) return true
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
   * NeedsPrimaryError} when this replica cannot run the statement: nothing was sent then.
   */
  async query(statement: ClientStatement<T>): Promise<StatementResult<T['result']>> {
    const { classified, scope, options } = statement
    options.signal?.throwIfAborted()
    const step = this.#stepOf(classified, scope, options, this.#statements.textOf(statement.input))
    const outcome = await this.transaction.run(step, plan => this.send(statement, plan))
    this.ended(classified, outcome)
    if (outcome.error !== undefined) throw outcome.error
    const { timeout } = this
    if (timeout === undefined) return outcome
    await this.transaction.held
    throw timeout
  }

  /** Runs a cursor or a stream to its end: see `Transaction.stream`. Resolves to the error that it got, if any. */
  protected async stream(
    classified: T['classified'],
    scope: Scope,
    send: (onEnd: () => void) => Promise<StepAnswer<unknown>>,
  ): Promise<unknown> {
    const outcome = await this.transaction.stream(this.#stepOf(classified, scope, {}, undefined), send)
    this.ended(classified, outcome)
    return outcome.error
  }

  /** Gives the connection back. The engine's lease clears its state before the next user gets it. */
  release(discard: boolean): void {
    this.transaction.release(discard || this.isSpoiled)
  }

  /** Closes the connection. A running statement fails at once. */
  cut(): void {
    this.target.cut(this.lease)
  }

  /** Called after each statement, before the application hears of it. */
  protected ended(_classified: T['classified'], { isOpen }: StepOutcome<unknown>): void {
    if (isOpen || !this.#mayHaveChangedCatalog) return
    this.#mayHaveChangedCatalog = false
    this.#statements.classifier.invalidate()
  }

  /** What the text tells commit wait beyond its classification. Without this, more statements wait than must. */
  protected factsForCommitWait(_classified: T['classified'], _text: string): Pick<Step, 'onlySets' | 'mayCommit'> {
    return {}
  }

  #stepOf(classified: T['classified'], scope: Scope, options: QueryOptions, text: string | undefined): Step {
    const { statement, standby } = classified
    if (!this.takes(classified)) throw new NeedsPrimaryError(whyPrimary(classified))
    this.#mayHaveChangedCatalog ||= statement.changesCatalog
    const scopes = standby ? undefined : this.#statements.scopesOf(classified, options)
    const step = { statement, standby, session: sessionOf(scope), scopes, writePolicy: options.writePolicy, cache: options.cache }
    const waits = text !== undefined && this.#statements.executor.commitWait !== undefined
    return waits ? { ...step, ...this.factsForCommitWait(classified, text) } : step
  }
}

export function sessionOf(scope: Scope): Session | undefined {
  return typeof scope === 'object' ? scope : undefined
}

function whyPrimary({ statement: { kind, leavesState, reason }, reason: ofCatalog }: SqlClassified): string {
  if (leavesState) return 'it leaves state behind on its connection'
  return kind === 'read' ? ofCatalog || 'it uses a function or another object that needs the primary' : reason
}
