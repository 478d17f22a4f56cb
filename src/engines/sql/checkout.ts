/**
 * Runs the statements of a checked-out client, from its checkout to its release.
 *
 * **The rule.** From its first statement that may read or leave connection state, a client keeps one connection to
 * the primary, until its release. Only reads and read-only transactions before that statement may go to replicas.
 *
 * **Why.** Users of a client expect one connection. Settings, temporary tables, locks and the last generated id
 * belong to *one* connection. Suppose that a function sets the tenant on one connection, and the next read runs on
 * another. That read would show another tenant's rows.
 *
 * No list of functions can tell which statements use such state. So Tidemark assumes it of every statement, unless it
 * can rule it out. A read without connection state returns the same rows on every connection that has the session's
 * writes.
 *
 * **The effect.** Some libraries check out a client for each statement: their reads can go to replicas. Other
 * programs keep a client for longer: like a plain pool, it gives them one connection to the primary.
 */
import type { Scope } from '../../core/execution/execution-context.js'
import type { Session } from '../../core/session/session.js'
import type { SqlClassified } from './classified.js'
import type { QueryOptions } from './query-options.js'
import type { Input, SqlTypes, Values } from './sql-types.js'
import { StatementQueue } from './statement-queue.js'
import type { SqlStatements } from './statements.js'
import { type ClientStatement, type SqlTiedConnection, type StatementResult, sessionOf } from './tied-connection.js'

export interface SqlCheckoutOptions<T extends SqlTypes> {
  readonly statements: SqlStatements<T>
  /**
   * Returns the session that the next statement belongs to. Without a session, returns where the statement runs: on
   * the `primary`, or on any replica (`eventual`). Called for every statement, with its `text`. Then it may throw, to
   * refuse the statement.
   */
  readonly scope: (text?: string) => Scope
  /** Called when all statements so far have ended. */
  readonly onDrain?: () => void
}

/** Where a client needs a connection. `readOnly`: on any node that has the session's writes. Otherwise on the primary. */
export type TieOptions = QueryOptions & { readonly readOnly?: boolean }

export abstract class SqlCheckout<T extends SqlTypes, C extends SqlTiedConnection<T> = SqlTiedConnection<T>> {
  protected readonly queue: StatementQueue
  protected tied: C | undefined
  readonly #options: SqlCheckoutOptions<T>
  /**
   * The BEGIN of a read-only transaction that runs on a replica, and the statements such as SET LOCAL that have
   * followed. They are sent again if the transaction must move to the primary.
   */
  #begun: ClientStatement<T>[] = []
  #released = false
  /** The client was released with an error: its running statements may fail. */
  #discarded = false

  constructor(options: SqlCheckoutOptions<T>) {
    this.#options = options
    this.queue = new StatementQueue(() => this.isClosed, options.onDrain)
  }

  /** Takes a connection by `Executor.begin`, and wraps it. */
  protected abstract connectFor(scope: Scope, options: TieOptions): Promise<C>

  /** Whether the error may be the replica's own. It may lack a migration, have failed, or refuse what the primary does. */
  protected abstract mayWorkOnPrimary(classified: T['classified'], error: unknown): boolean

  /** Whether the connection that the client keeps has closed. */
  protected abstract get isClosed(): boolean

  /** Called when the client begins to keep a connection, and with `undefined` before it gives the connection back. */
  protected abstract onTie(tied: C | undefined): Promise<void> | undefined

  get isOnPrimary(): boolean {
    return this.tied?.onPrimary === true
  }

  get inTransaction(): boolean {
    return this.tied?.inTransaction === true
  }

  /** Resolves when all statements have ended. After a release the connection has been given back by then, too. */
  get settled(): Promise<unknown> {
    return this.queue.settled
  }

  get isBusy(): boolean {
    return !this.queue.isEmpty
  }

  get isReleased(): boolean {
    return this.#released
  }

  /**
   * Runs one statement when the client's previous ones have ended. A write policy may hold back the result of a
   * commit until enough nodes have applied it. Meanwhile the client can run other statements, or be released. Commit
   * wait holds the later statements, too.
   */
  async run(input: Input<T>, values?: Values<T>, options: QueryOptions = {}): Promise<T['result']> {
    const { result, acknowledge } = await this.enqueue(() => this.runNow(input, values, options)).catch(error => {
      throw this.failed(error)
    })
    if (acknowledge !== undefined) await acknowledge(options.signal)
    return result
  }

  /** Releases the client. Its connection goes back when all statements have ended. With `discard`, it is closed at once. */
  giveBack(discard = false): void {
    this.#released = true
    this.#discarded = discard
    if (this.queue.isEmpty) this.untie()
    else {
      if (discard) {
        this.queue.abort()
        this.tied?.cut()
      }
      this.queue.finally(() => this.untie())
    }
  }

  /** Puts rows into the session cache (the user's own recent values) if a transaction is open, and commits. */
  keepWhenCommitted(session: Session, key: string, rows: readonly Record<string, unknown>[]): void {
    if (this.inTransaction) this.tied!.transaction.keepWhenCommitted(session, key, rows)
  }

  /** Returns the error that the application gets for a failed statement. */
  protected failed(error: unknown): unknown {
    return error
  }

  /** Whether a BEGIN has failed only because its connection leads to another server now. It is then sent once more. */
  protected mayBeginAgain(_error: unknown): boolean {
    return false
  }

  protected enqueue<R>(job: () => Promise<R>): Promise<R> {
    return this.#released ? Promise.reject(new Error('Client was released and is not queryable')) : this.queue.run(job)
  }

  protected readyFor(scope: Scope, text: string | undefined, options?: QueryOptions): Promise<void> | undefined {
    return this.#options.statements.readyFor(this.isOnPrimary ? 'primary' : scope, text, options, this.tied?.onPrimary === false)
  }

  /** Runs a statement of a client without a connection, if it needs none for good. `undefined`: it needs one. */
  protected runUntied(statement: ClientStatement<T>): Promise<T['result']> | undefined {
    const { scope, input, values, classified, options } = statement
    if (!runsAnywhere(classified)) return undefined
    return this.queue.untilAborted(this.#options.statements.run(scope, input, values, options))
  }

  /** Runs a statement whose turn has come. */
  protected async runNow(
    input: Input<T>,
    values: Values<T>,
    options: QueryOptions,
    isLast = false,
  ): Promise<StatementResult<T['result']>> {
    const { statements } = this.#options
    const text = statements.textOf(input)
    const scope = this.#options.scope(text)
    if (this.tied?.transaction.held !== undefined) await this.tied.transaction.held
    const opening = this.readyFor(scope, text, options)
    if (opening !== undefined) await opening
    this.queue.throwIfAborted()
    const classified = statements.classify(text, options, this.tied?.transaction.kept)
    const statement = { input, values, classified, scope, options }
    const wasOnPrimary = this.isOnPrimary
    if (this.tied === undefined) {
      const running = this.runUntied(statement)
      if (running !== undefined) return { result: await running }
      const readOnly = isReadOnlyBegin(classified, options)
      await this.tie(scope, { ...options, readOnly })
      if (readOnly) this.#begun = [statement]
    } else if (!wasOnPrimary) await this.#stayOrMove(classified, options.signal)
    this.queue.throwIfAborted()
    const tied = this.tied!
    const facts = classified.statement
    // Sent like any other read on the primary. So it settles the session, and has an outcome.
    if (facts.kind === 'read' && !facts.isMulti && tied.onPrimary && !tied.inTransaction)
      return { result: await tied.read(statement) }
    const arriving = wasOnPrimary ? tied.transaction.waitForOtherRegions(classified, sessionOf(scope), options.signal) : undefined
    if (arriving !== undefined) await arriving
    const isFirst = tied.isReplaceable
    try {
      const answer = await tied.query(statement)
      if (tied.isReplaceable && facts.kind === 'session') this.#begun.push(statement)
      return answer
    } catch (error) {
      if (!isLast && this.mayBeginAgain(error)) {
        this.untie()
        return await this.runNow(input, values, options, true)
      }
      // Nothing has been read in this transaction yet, so it can begin on the primary instead.
      if (!isFirst || !this.mayWorkOnPrimary(classified, error)) throw error
      await this.#moveToPrimary()
      return await this.tied!.query(statement)
    } finally {
      if (this.tied?.isNeeded === false) this.untie()
    }
  }

  /**
   * Lends `work` a connection for a cursor or a stream, which stays open across round trips. Call it within
   * {@link enqueue}. `classify` judges the text for that connection.
   */
  protected async hold<R>(
    text: string | undefined,
    work: (tied: C, classify: () => T['classified'], scope: Scope) => Promise<R>,
  ): Promise<R> {
    const scope = this.#options.scope(text)
    if (this.tied?.transaction.held !== undefined) await this.tied.transaction.held
    const opening = this.readyFor(scope, text)
    if (opening !== undefined) await opening
    const classify = () => this.#options.statements.classify(text, undefined, this.tied?.transaction.kept)
    if (this.tied === undefined) await this.#tieForStream(scope, classify)
    else if (this.tied.onPrimary) await this.tied.transaction.waitForOtherRegions(classify(), sessionOf(scope))
    else await this.#stayOrMove(classify())
    const tied = this.tied!
    try {
      return await work(tied, classify, scope)
    } finally {
      if (this.tied === tied && !tied.isNeeded) this.untie()
    }
  }

  protected async tie(scope: Scope, options: TieOptions = {}): Promise<C> {
    const tied = await this.connectFor(scope, options)
    this.tied = tied
    this.#begun = []
    const preparing = this.onTie(tied)
    if (this.#discarded) tied.cut()
    if (preparing !== undefined) await preparing
    return tied
  }

  protected untie(): void {
    const { tied } = this
    if (tied === undefined) return
    this.tied = undefined
    this.onTie(undefined)
    tied.release(this.#discarded)
  }

  async #tieForStream(scope: Scope, classify: () => T['classified']): Promise<void> {
    const classified = classify()
    if (runsAnywhere(classified) && classified.standby) await this.tie(scope, { readOnly: true })
    // On this connection a name may mean another object than expected.
    if (this.tied?.takes(classify()) === true) return
    this.untie()
    await this.tie(scope)
  }

  /** Before a statement of a transaction on a replica: moves to the primary if the replica cannot run it, or is behind. */
  async #stayOrMove(classified: T['classified'], signal?: AbortSignal): Promise<void> {
    const tied = this.tied!
    const { isReplaceable } = tied
    if (isReplaceable && !tied.takes(classified)) return this.#moveToPrimary()
    if ((await tied.transaction.waitForLatest(classified.statement, isReplaceable, signal)) === false) await this.#moveToPrimary()
  }

  /** Ends a read-only transaction on its replica, and begins it again on the primary. */
  async #moveToPrimary(): Promise<void> {
    const classified = this.#options.statements.classify('ROLLBACK')
    const begun = this.#begun
    // If this fails, the connection is closed.
    await this.tied!.query({ input: 'ROLLBACK', values: undefined, classified, scope: 'primary', options: {} }).catch(() => {})
    this.untie()
    for (const { input, values, options } of begun) await this.runNow(input, values, { ...options, on: 'primary' })
  }
}

/**
 * Whether a read returns the same rows on every connection, and leaves nothing behind. Also true if the application
 * says so, by the comment `tidemark: replica` or an option.
 */
export function runsAnywhere({ statement, standby, state }: SqlClassified): boolean {
  return statement.kind === 'read' && (state === 'none' || standby)
}

function isReadOnlyBegin({ statement }: SqlClassified, options: QueryOptions): boolean {
  return statement.kind === 'begin' && statement.readOnly && options.on !== 'primary' && statement.hint !== 'primary'
}
