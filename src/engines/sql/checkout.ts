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
 *
 * **The steps of a statement** (`runNow`).
 *
 * 1. Wait until the previous commit is acknowledged and the database is ready, and classify the statement.
 * 2. Choose the connection: none for a read that runs anywhere, otherwise a new one or the one that the client holds.
 * 3. Send the statement.
 * 4. Release the connection if the client does not need it any more.
 *
 * A read-only transaction moves to the primary when its replica cannot go on: see `movable-transaction.ts`.
 * `plain-transaction.ts` says when a transaction without READ ONLY counts as one. With `failoverWaitMs`, a connection
 * that has no state yet is replaced after a failover: see `client-retry.ts`.
 */
import { publish } from '../../core/events/events.js'
import type { PrimaryReason } from '../../core/events/primary-reason.js'
import type { Scope } from '../../core/execution/execution-context.js'
import { FailoverRetry } from '../../core/execution/failover-retry.js'
import { noteError } from '../../core/execution/node-errors.js'
import { PrimaryRetry } from '../../core/execution/replica-errors.js'
import { NotReadyError } from '../../core/routing/degrade.js'
import { NotServedError } from '../../core/routing/not-served-error.js'
import { Reroute } from '../../core/routing/reroute.js'
import { Bookmark } from '../../core/session/bookmark.js'
import type { Session } from '../../core/session/session.js'
import { copyWith } from '../../core/support/copy-with.js'
import { untilAborted } from '../../core/support/until-aborted.js'
import { takesSnapshot } from '../../core/transaction/transaction-steps.js'
import type { SqlClassified } from './classified.js'
import { ClientRetry, primaryNeedOf } from './client-retry.js'
import { type ClientStatement, type Effect, type SqlHeldConnection, type StatementResult, sessionOf } from './held-connection.js'
import { MovableTransaction } from './movable-transaction.js'
import { NeedsPrimaryError } from './needs-primary-error.js'
import { asksForPrimary, PlainTransaction } from './plain-transaction.js'
import { primaryReasonOf } from './primary-reason-of.js'
import { type CallersOptions, type QueryOptions, WAIT_SIGNAL } from './query-options.js'
import type { Input, SqlTypes, Values } from './sql-types.js'
import { StatementQueue } from './statement-queue.js'
import type { SqlStatements } from './statements.js'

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
  /**
   * Called when the client has failed to get a connection. A plain pool would have failed at the checkout, so the caller
   * may never release this client: Drizzle does not after a failed BEGIN. It must block no other caller from then on.
   */
  readonly onConnectFailed?: (() => void) | undefined
}

/** Where a client needs a connection. `readOnly`: on any node that has the session's writes. Otherwise on the primary. */
export type HoldOptions = QueryOptions & { readonly readOnly?: boolean }

/**
 * Sends a cursor or a stream, and resolves to its error, if any. After an error before the first row it may call `willRetry`. If
 * that returns true, it must hide the error from the application, and is called again with a connection to the primary.
 */
export type StreamWork<T extends SqlTypes, C> = (
  heldConnection: C,
  statement: () => ClientStatement<T>,
  willRetry: (error: unknown) => boolean,
) => Promise<unknown>

export abstract class SqlCheckout<T extends SqlTypes, C extends SqlHeldConnection<T> = SqlHeldConnection<T>> {
  protected readonly queue: StatementQueue
  protected heldConnection: C | undefined
  readonly #options: SqlCheckoutOptions<T>
  /** The read-only transaction that runs on a replica, if any. */
  #movable: MovableTransaction<T> | undefined
  /** The open transaction, if the client has begun it without READ ONLY, and was not pinned before. */
  #plain: PlainTransaction<T> | undefined
  /** What the client has seen with commit wait. After a statement of a session, it is that session's. */
  #bookmark: Bookmark | undefined
  #released = false
  /** The client was released with an error: its running statements may fail. */
  #discarded = false
  /** A statement is running on a connection that was untouched before it. */
  #mayRetry = false

  constructor(options: SqlCheckoutOptions<T>) {
    this.#options = options
    this.queue = new StatementQueue(() => this.isClosed && !this.outlivesConnection, options.onDrain)
  }

  /** Takes a connection by `Executor.begin`, and wraps it. */
  protected abstract connectFor(scope: Scope, options: HoldOptions): Promise<C>

  /** Whether the error has a known cause on a replica: it lacks a migration, has failed, or refuses what the primary does. */
  protected abstract mayWorkOnPrimary(classified: T['classified'], error: unknown): boolean

  /** Whether the connection that the client keeps has closed. */
  protected abstract get isClosed(): boolean

  /** Called when the client begins to keep a connection, and with `undefined` before it gives the connection back. */
  protected abstract onHold(heldConnection: C | undefined): Promise<void> | undefined

  /** Emits the events of a lost connection, which were held back while the client could outlive it. */
  protected abstract reportLoss(error: unknown): void

  get isOnPrimary(): boolean {
    return this.heldConnection?.onPrimary === true
  }

  /** As {@link isOnPrimary}, for an application that learns the connection's id. The client keeps that connection then. */
  pinIfOnPrimary(): boolean {
    if (!this.isOnPrimary) return false
    this.#plain?.stay()
    this.#connection.pin()
    this.keepConnection()
    return true
  }

  /** From now on, a failover does not replace the client's connection. `error`: what has closed it, if that is known. */
  keepConnection(error?: unknown): void {
    const wasHidden = this.#mayReconnect
    this.#mayRetry = false
    if (this.heldConnection !== undefined) this.heldConnection.isUntouched = false
    if (wasHidden && this.isClosed) this.reportLoss(error ?? new Error('Connection terminated unexpectedly'))
  }

  /** Whether the client would go on after the loss of its connection. Libraries must not hear of that loss. */
  get outlivesConnection(): boolean {
    return this.canMove || this.#mayReconnect
  }

  get #mayReconnect(): boolean {
    return !this.#discarded && (this.#mayRetry || this.heldConnection?.isUntouched === true)
  }

  /** Whether a read-only transaction is open on a replica, and would survive the loss of that replica. */
  get canMove(): boolean {
    return this.#movable?.canMove === true
  }

  get inTransaction(): boolean {
    return this.heldConnection?.inTransaction === true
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

  protected get isDiscarded(): boolean {
    return this.#discarded
  }

  /**
   * Runs one statement when the client's previous ones have ended. A write policy may hold back the result of a
   * commit until enough nodes have applied it. Meanwhile the client can run other statements, or be released. Commit
   * wait holds the later statements, too.
   */
  async run(input: Input<T>, values?: Values<T>, options: QueryOptions = {}): Promise<T['result']> {
    let done: StatementResult<T['result']>
    try {
      done = await this.enqueue(() => this.#runCancellable(input, values, options))
    } catch (error) {
      throw this.failed(error)
    }

    const acknowledged = done.acknowledge?.(options.signal)
    if (acknowledged !== undefined) await acknowledged
    return done.result
  }

  /** Releases the client. Its connection goes back when all statements have ended. With `discard`, it is closed at once. */
  giveBack(discard = false): void {
    this.#released = true
    this.#discarded = discard
    if (this.queue.isEmpty) {
      this.releaseConnection()
      return
    }

    if (discard) {
      this.queue.abort()
      this.heldConnection?.cut()
    }
    this.queue.finally(() => this.releaseConnection())
  }

  /** Puts rows into the session cache (the user's own recent values) if a transaction is open, and commits. */
  keepWhenCommitted(session: Session, key: string, rows: readonly Record<string, unknown>[]): void {
    if (this.inTransaction) this.#connection.transaction.keepWhenCommitted(session, key, rows)
  }

  /** Returns the error that the application gets for a failed statement. */
  protected failed(error: unknown): unknown {
    return error
  }

  /** Runs a single read outside a transaction, on the primary's connection that the client keeps. */
  protected readPinned(statement: ClientStatement<T>): Promise<T['result']> {
    return this.#connection.read(statement)
  }

  /** Whether a BEGIN has failed only because its connection leads to another server now. It is then sent once more. */
  protected mayBeginAgain(_error: unknown): boolean {
    return false
  }

  protected enqueue<R>(job: () => Promise<R>): Promise<R> {
    return this.#released ? Promise.reject(new Error('Client was released and is not queryable')) : this.queue.run(job)
  }

  /** Runs the statement at the head of the queue, and leaves the client as the server would if it was cancelled unsent. */
  #runCancellable(input: Input<T>, values: Values<T>, options: QueryOptions): Promise<StatementResult<T['result']>> {
    return this.runNow(input, values, options).catch(async error => {
      if (!this.queue.isCancelled) throw error

      if (this.inTransaction && !this.#connection.transaction.hasFailed) await this.#connection.abort()
      if (this.heldConnection?.isNeeded === false) this.releaseConnection()
      throw error
    })
  }

  protected readyFor(scope: Scope, text: string | undefined, options?: QueryOptions): Promise<void> | undefined {
    return this.#options.statements.readyFor(
      this.isOnPrimary ? 'primary' : scope,
      text,
      options,
      this.heldConnection?.onPrimary === false,
    )
  }

  /** Runs a statement of a client without a connection, if it needs none for good. `undefined`: it needs one. */
  protected runWithoutConnection(statement: ClientStatement<T>): Promise<T['result']> | undefined {
    const { scope, input, values, classified, options } = statement
    if (!runsAnywhere(classified)) return undefined
    return this.queue.untilAborted(wait => {
      const own: CallersOptions = { [WAIT_SIGNAL]: wait, ...options }
      return this.#options.statements.run(scope, input, values, own)
    })
  }

  /** Runs the statement at the head of the client's queue. `isRetry`: see {@link mayBeginAgain}. */
  protected async runNow(
    input: Input<T>,
    values: Values<T>,
    options: QueryOptions,
    isRetry = false,
  ): Promise<StatementResult<T['result']>> {
    const { statements } = this.#options
    const text = statements.textOf(input)
    const scope = this.#options.scope(text)

    // 1. Wait, and classify.
    const ready = this.#whenReady(scope, text, options)
    if (ready !== undefined) await ready
    this.queue.throwIfAborted()
    const classified = statements.classify(text, options, this.heldConnection?.transaction.kept)
    let statement: ClientStatement<T> = { input, values, classified, scope, options: this.#asCaller(scope, options) }

    // 2. Choose the connection.
    const wasOnPrimary = this.isOnPrimary
    if (this.heldConnection === undefined) {
      const running = this.runWithoutConnection(statement)
      if (running !== undefined) return { result: await running }

      try {
        await this.#holdConnectionFor(statement, PlainTransaction.of(statement, statements.deferral))
      } catch (error) {
        this.#options.onConnectFailed?.()
        throw error
      }
    } else if (this.heldConnection.isUntouched) {
      const replacing = this.#replaceIfLost(classified, scope, options)
      if (replacing !== undefined) await replacing
    } else {
      const restarting = this.#restartIfReadOnly(statement)
      if (restarting !== undefined) await restarting
      if (this.#plain?.needsPrimaryFor(statement)) this.heldConnection.pin()
      if (this.#movable !== undefined) statement = await this.#stayOrMove(statement, this.heldConnection.effectOf(statement))
    }
    this.queue.throwIfAborted()

    // 3. and 4. Send, and release.
    const mayRetry = this.#connection.isUntouched && !classified.statement.looksBack
    return await (mayRetry
      ? this.#sendAcrossFailover(statement, wasOnPrimary)
      : this.#sendAndRelease(statement, wasOnPrimary, isRetry))
  }

  /** Waits for the acknowledgement of the previous commit, and for the database. `undefined`: there is nothing to wait for. */
  #whenReady(scope: Scope, text: string | undefined, options: QueryOptions = {}): Promise<void> | undefined {
    const held = this.heldConnection?.transaction.held
    const ready = held === undefined ? this.readyFor(scope, text, options) : held.then(() => this.readyFor(scope, text, options))
    return ready && this.#wait(options, signal => untilAborted(ready, signal))
  }

  /** Runs a wait that the statement's own signal ends. Without one, a cancel request or a discarding release ends it. */
  #wait<R>(options: QueryOptions, work: (signal: AbortSignal) => Promise<R>): Promise<R> {
    return this.queue.waitFor(wait => work(options.signal ?? wait))
  }

  /** Before a statement on an untouched connection: returns a promise if the connection has closed, or its server is down. */
  #replaceIfLost(classified: SqlClassified, scope: Scope, options: QueryOptions): Promise<void> | undefined {
    if (classified.statement.looksBack) return void this.keepConnection()

    const reconnect = () => this.#reconnect(() => this.holdConnection(scope, { signal: options.signal }))
    if (this.isClosed) return reconnect()

    const { failover } = this.#options.statements.executor
    const need = primaryNeedOf(classified)
    if (!failover.holds(need)) return undefined

    const waiting = this.#wait(options, signal => new FailoverRetry(failover).waitForPrimary(need, signal))
    return waiting.then(hasPrimary => (hasPrimary || this.isClosed ? reconnect() : undefined))
  }

  /** Sends a statement on an untouched connection, and again on the next primary if it has failed and changed nothing. */
  async #sendAcrossFailover(statement: ClientStatement<T>, wasOnPrimary: boolean): Promise<StatementResult<T['result']>> {
    const { statements } = this.#options
    const { scope, options } = statement
    const retry = new ClientRetry(statements, statement)
    const connect = () =>
      wasOnPrimary
        ? this.holdConnection(scope, { signal: options.signal })
        : this.#holdConnectionFor(statement, PlainTransaction.of(statement, statements.deferral))

    for (;;) {
      this.#mayRetry = this.isOnPrimary
      try {
        this.queue.throwIfAborted()
        const answer = await this.#sendAndRelease(statement, wasOnPrimary, this.#mayRetry)
        if (this.#mayRetry && retry.leavesNoState && this.isOnPrimary && !this.inTransaction) this.#connection.isUntouched = true
        else this.keepConnection()
        this.#mayRetry = false
        return answer
      } catch (error) {
        await this.#waitToRetry(retry, error, options)
      }
      await this.#reconnect(connect)
    }
  }

  /** Resolves when the statement may be retried. Otherwise it rejects, and the client keeps its connection, broken or not. */
  async #waitToRetry(retry: ClientRetry<T>, error: unknown, options: QueryOptions): Promise<void> {
    try {
      const mayAsk = this.#mayReconnect && !this.queue.isCancelled
      if (!mayAsk || !(await this.#wait(options, signal => retry.afterError(error, signal)))) throw error
    } catch (final) {
      this.keepConnection(error)
      throw final
    }
  }

  /**
   * Closes the client's connection, and takes another. If that fails, the client is like one with a broken connection.
   * Otherwise the statements behind a failed BEGIN would run outside a transaction.
   */
  async #reconnect(connect: () => Promise<unknown>): Promise<void> {
    this.#mayRetry = false
    if (this.heldConnection !== undefined) this.heldConnection.transaction.kept.isSpoiled = true
    this.releaseConnection()

    try {
      this.queue.throwIfAborted()
      await connect()
    } catch (error) {
      this.queue.abort()
      this.reportLoss(error)
      this.#options.onConnectFailed?.()
      throw error
    }
  }

  /** A single read goes like any other read on the primary, so it settles the session and has an outcome. */
  async #sendAndRelease(
    statement: ClientStatement<T>,
    wasOnPrimary: boolean,
    isRetry: boolean,
  ): Promise<StatementResult<T['result']>> {
    const { input, values, classified, scope, options } = statement
    const heldConnection = this.#connection
    if (isSingleReadOnPrimary(classified, heldConnection)) return { result: await this.readPinned(statement) }

    const arriving = wasOnPrimary
      ? heldConnection.transaction.waitForOtherRegions(classified, sessionOf(scope), options.signal)
      : undefined
    if (arriving !== undefined) await this.#wait(options, signal => untilAborted(arriving, signal))

    try {
      const answer = await this.#send(heldConnection, statement)
      this.#plain?.ran(statement, this.#options.statements.textOf(input), this.heldConnection?.transaction.reads.outcome)
      return answer
    } catch (error) {
      this.#plain?.stay()
      const mayRetry = !isRetry && classified.statement.transactionAfter === 'open' && this.mayBeginAgain(error)
      if (!mayRetry) throw error

      this.releaseConnection()
      return await this.runNow(input, values, options, true)
    } finally {
      this.#releaseIfDone(classified)
    }
  }

  /** The connection that the client holds, for steps that run only while it has one. A move replaces it. */
  get #connection(): C {
    if (this.heldConnection === undefined) throw new Error('Client holds no connection')
    return this.heldConnection
  }

  /** The read-only transaction, for steps that run only while one is open on a replica. */
  get #replicaTransaction(): MovableTransaction<T> {
    if (this.#movable === undefined) throw new Error('Client has no transaction on a replica')
    return this.#movable
  }

  #send(connection: C, statement: ClientStatement<T>): Promise<StatementResult<T['result']>> {
    return connection.onPrimary ? connection.query(statement) : this.#runOnReplica(connection, statement)
  }

  #releaseIfDone({ statement }: SqlClassified): void {
    if (statement.kind === 'end' || !this.inTransaction) this.#plain = undefined
    if (this.heldConnection?.isNeeded === false) this.releaseConnection()
  }

  /**
   * Lends `work` a connection for a cursor or a stream, which stays open across round trips. Call it within
   * {@link enqueue}. `statement` judges the text for that connection.
   */
  protected async hold(text: string | undefined, work: StreamWork<T, C>): Promise<unknown> {
    const scope = this.#options.scope(text)
    const ready = this.#whenReady(scope, text)
    if (ready !== undefined) await ready

    const classify = this.#classifierOf(text)
    const statement = () => ({ input: text ?? '', values: undefined, classified: classify(), scope, options: {} })

    const replacing = this.heldConnection?.isUntouched ? this.#replaceIfLost(classify(), scope, {}) : undefined
    if (replacing !== undefined) await replacing

    this.#plain?.stay()
    // A cursor cannot be retried once it has delivered rows. So a deferred transaction opens it on the primary.
    const isDeferred = this.#plain?.isDeferred === true
    if (isDeferred) this.heldConnection?.pin()

    let canMove = true
    if (this.heldConnection === undefined) await this.#holdConnectionForStream(scope, classify)
    else if (this.heldConnection.onPrimary)
      await this.heldConnection.transaction.waitForOtherRegions(classify(), sessionOf(scope))
    else {
      // Its values are not known here, so nothing that it leaves can be carried.
      const effect = !isDeferred && this.heldConnection.effectOf(statement()) === 'none' ? 'none' : 'needs-primary'
      await this.#stayOrMove(statement(), effect)
      canMove = this.canMove && effect === 'none'
      await this.#movable?.ran(statement(), effect)
    }

    this.keepConnection()
    this.#plain?.ran(statement(), text, this.#connection.transaction.reads.outcome)
    return this.#runStream(work, statement, canMove)
  }

  /**
   * Classifies the text once per connection. A verdict expires with the catalog's last check, so a second one could refuse the
   * replica that the first has chosen.
   */
  #classifierOf(text: string | undefined): () => T['classified'] {
    let last: { readonly on: C | undefined; readonly classified: T['classified'] } | undefined
    return () => {
      const on = this.heldConnection
      if (last === undefined || last.on !== on)
        last = { on, classified: this.#options.statements.classify(text, undefined, on?.transaction.kept) }
      return last.classified
    }
  }

  /** Runs a cursor or a stream, and once more on the primary if its replica fails before the first row. */
  async #runStream(work: StreamWork<T, C>, statement: () => ClientStatement<T>, canMove: boolean): Promise<unknown> {
    const heldConnection = this.#connection
    const wasInTransaction = this.inTransaction
    const first = statement()
    const mayRetry = canMove && !heldConnection.onPrimary && !staysOnReplica(first, heldConnection)

    let reroute: Reroute | undefined
    const willRetry = (error: unknown) => {
      const isWanted = !heldConnection.isEnded && !this.queue.isCancelled
      reroute = mayRetry && isWanted ? this.#rerouteFor(first, heldConnection, error) : undefined
      return reroute !== undefined
    }

    try {
      const failure = await work(heldConnection, statement, willRetry)
      if (reroute === undefined) return failure
      await this.#moveStream(first, reroute, heldConnection, wasInTransaction)
    } finally {
      if (heldConnection.transaction.isLost) this.#movable?.failed(first, 'none')
      if (this.heldConnection === heldConnection && !heldConnection.isNeeded) this.releaseConnection()
    }

    // A statement that a replica has refused may write.
    const reason = reroute.primaryReason ?? 'replica-failed'
    const asWrite = reason === 'primary-only' && { standby: false, onlyReads: false, scopes: undefined }
    const moved = () => ({ ...first, reason, classified: { ...statement().classified, ...asWrite } })
    const failure = await this.#runStream(work, moved, false)
    if (failure === undefined) this.#logRetry(reroute)
    return failure
  }

  /** Takes a connection to the primary for a stream that has failed. Without one, rejects with the replica's error. */
  async #moveStream(statement: ClientStatement<T>, reroute: Reroute, replica: C, inTransaction: boolean): Promise<void> {
    try {
      if (inTransaction) return void (await this.#reroute(statement, reroute))
      this.releaseConnection()
      await this.holdConnection(statement.scope)
      this.#publishReroute(replica, reroute)
    } catch {
      throw reroute.cause
    }
  }

  protected async holdConnection(scope: Scope, options: HoldOptions = {}): Promise<C> {
    const heldConnection = await this.queue.waitFor(wait =>
      this.connectFor(scope, this.#asCaller(scope, copyWith(options, { signal: options.signal ?? wait }))),
    )
    heldConnection.isUntouched = heldConnection.onPrimary && this.#options.statements.executor.failover.limitMs > 0
    const telling = this.#keep(heldConnection)
    if (telling !== undefined) await telling
    return heldConnection
  }

  /** With commit wait, a client's reads never go backwards, whichever sessions they belong to. */
  #asCaller<O extends QueryOptions>(scope: Scope, options: O): O & CallersOptions {
    const session = sessionOf(scope)
    if ((session?.guarantee ?? scope) !== 'commit-wait' || this.isOnPrimary) return options

    const bookmark = session?.bookmark ?? this.#bookmark ?? new Bookmark()
    if (this.#bookmark !== undefined) bookmark.include(this.#bookmark)
    this.#bookmark = bookmark
    if (this.heldConnection !== undefined) this.heldConnection.transaction.bookmark = bookmark
    return copyWith(options, { bookmark })
  }

  #keep(heldConnection: C): Promise<void> | undefined {
    this.heldConnection = heldConnection
    this.#movable = undefined
    const telling = this.onHold(heldConnection)
    if (this.#discarded) heldConnection.cut()
    return telling
  }

  protected releaseConnection(): void {
    const { heldConnection } = this
    if (heldConnection === undefined) return

    this.heldConnection = undefined
    this.#movable = undefined
    this.#plain = undefined
    this.onHold(undefined)
    heldConnection.release(this.#discarded)
  }

  /** Takes the connection for a client's first statement that needs one. No ladder refuses a `plain` transaction the primary. */
  async #holdConnectionFor(statement: ClientStatement<T>, plain: PlainTransaction<T> | undefined): Promise<void> {
    const { scope, options, classified } = statement
    const { kind, hint } = classified.statement
    const readOnly = plain?.isDeferred || (kind === 'begin' && classified.statement.readOnly && !asksForPrimary(statement))

    try {
      await this.holdConnection(scope, copyWith(options, { on: options.on ?? hint, readOnly }))
    } catch (error) {
      const isRefusedByLadder = readOnly && (error instanceof NotServedError || error instanceof NotReadyError)
      if (plain === undefined || !isRefusedByLadder) throw error
      await this.holdConnection(scope, options)
    }
    this.#plain = plain
  }

  /** Returns a promise if `statement` makes an empty transaction read-only, so that it begins again and may use a replica. */
  #restartIfReadOnly(statement: ClientStatement<T>): Promise<void> | undefined {
    const leading = this.#plain?.add(statement)
    if (leading?.[0] === undefined || !this.#mayLeavePrimary(statement)) return undefined
    return this.#beginReadOnly(leading[0], leading.slice(1))
  }

  /** Whether the ladder has not been asked for this transaction yet, and could choose a replica. */
  #mayLeavePrimary({ scope, options }: ClientStatement<T>): boolean {
    return this.#connection.transaction.reads.outcome === undefined && sessionOf(scope)?.needsOf(options).primary !== 'only'
  }

  /**
   * Begins an empty transaction again, as a read-only one. Its connection goes back first: the ladder may choose the primary
   * again, and such transactions may hold its whole pool. If this fails, the client is like one with a broken connection.
   * Otherwise its next statements would run outside a transaction.
   */
  async #beginReadOnly(first: ClientStatement<T>, others: readonly ClientStatement<T>[]): Promise<void> {
    const primary = this.#connection
    const plain = this.#plain
    const { classified } = first
    const begin = { ...first, classified: { ...classified, statement: { ...classified.statement, readOnly: true } } }

    try {
      await primary.rollBack()
      this.releaseConnection()
      await this.#holdConnectionFor(begin, plain)
      for (const each of [begin, ...others]) await this.#send(this.#connection, each)
    } catch (error) {
      this.queue.abort()
      throw error
    }
  }

  async #holdConnectionForStream(scope: Scope, classify: () => T['classified']): Promise<void> {
    const classified = classify()
    if (runsAnywhere(classified) && classified.standby)
      await this.holdConnection(scope, { readOnly: true, on: classified.statement.hint })

    // On this connection a name may mean another object than expected.
    if (this.heldConnection?.takes(classify()) === true) return
    this.releaseConnection()
    await this.holdConnection(scope)
  }

  /** Before a statement of a transaction on a replica: moves if that cannot go on. Returns the statement to send. */
  async #stayOrMove(statement: ClientStatement<T>, effect: Effect): Promise<ClientStatement<T>> {
    const { transaction } = this.#connection
    const { classified, scope, options } = statement
    const canMove = this.#replicaTransaction.canMoveFor(statement)
    const abort = (error: unknown) => this.#abortDeferred(statement, error)

    if (canMove && this.#replicaTransaction.shouldLeave(statement, effect))
      return this.#move(statement, primaryReasonOf(statement, true)).catch(abort)

    const isUnreachable = this.isClosed || !transaction.node.reachable
    if (canMove && isUnreachable) return this.#reroute(statement, new Reroute('unreachable')).catch(() => statement)

    const mayMoveForRead = canMove && takesSnapshot(classified.statement)
    const lacksOwn = mayMoveForRead && transaction.reads.lacksWritesOf(sessionOf(scope))
    const isBehind = lacksOwn || (await transaction.waitForLatest(classified.statement, canMove, options.signal)) === false
    if (isBehind) return this.#reroute(statement, new Reroute('not-caught-up')).catch(abort)

    // The order of a request's reads is no reason to fail if the primary cannot be reached.
    const goesBack = mayMoveForRead && transaction.isBehindRequest(sessionOf(scope))
    return goesBack ? this.#reroute(statement, new Reroute('not-caught-up')).catch(() => statement) : statement
  }

  /**
   * Rejects with the error of a statement that was not sent. On the primary, its error would have aborted the transaction.
   * Without that, a later write could move a deferred transaction after all, and commit without this one.
   */
  async #abortDeferred(statement: ClientStatement<T>, error: unknown): Promise<never> {
    if (this.#plain?.isDeferred) {
      await this.#connection.abort()
      this.#movable?.failed(statement, 'none')
    }
    throw error
  }

  /** Runs a statement of a transaction on a replica, and once more on the primary if the error may be the replica's own. */
  async #runOnReplica(heldConnection: C, statement: ClientStatement<T>): Promise<StatementResult<T['result']>> {
    const { executor } = this.#options.statements
    const isFirst = this.#movable === undefined
    this.#movable ??= new MovableTransaction(heldConnection, executor.cluster, this.#plain)
    const movable = this.#movable
    const effect = heldConnection.effectOf(statement)
    const canMove = movable.canMoveFor(statement)
    const wasAborted = heldConnection.transaction.hasFailed

    try {
      const answer = await heldConnection.query(statement, canMove)
      if (movable.hasWrongIsolation) throw new NeedsPrimaryError('its isolation level is not READ COMMITTED')
      await movable.ran(statement, effect)
      return answer
    } catch (error) {
      noteError(error, heldConnection.transaction.node, false, executor.context)

      const reroute = movable.hasWrongIsolation
        ? new Reroute('needs-primary', error)
        : this.#rerouteFor(statement, heldConnection, error, wasAborted)
      const moves = reroute !== undefined && canMove && !heldConnection.isEnded
      const moved = moves && (await this.#reroute(statement, reroute).catch(() => undefined))
      if (moved) {
        const answer = await this.#connection.query(moved)
        this.#logRetry(reroute)
        return answer
      }

      // The client's settings may have failed behind the BEGIN. A BEGIN that fails must leave no transaction.
      if (isFirst && heldConnection.inTransaction) this.releaseConnection()
      if (error instanceof NeedsPrimaryError) return await this.#abortDeferred(statement, error)
      movable.failed(statement, effect)
      throw error
    }
  }

  /** Why the primary should run a statement that has failed on a replica. `undefined`: the application gets the error. */
  #rerouteFor(statement: ClientStatement<T>, replica: C, error: unknown, wasAborted = false): Reroute | undefined {
    const { executor } = this.#options.statements
    if (hasDeliveredRows(statement.input)) return undefined

    // Without a reason of the engine's, the replica lacks a migration.
    if (this.mayWorkOnPrimary(statement.classified, error))
      return new Reroute(executor.rerouteReasonOf(error, true) ?? 'not-caught-up', error)

    // In an aborted transaction the error only repeats an earlier one.
    if (wasAborted || staysOnReplica(statement, replica)) return undefined
    return executor.replicaErrors.retryFor(error, replica.transaction.node)
  }

  #logRetry(reroute: Reroute): void {
    if (reroute instanceof PrimaryRetry) this.#options.statements.executor.replicaErrors.logSuccess(reroute)
  }

  async #reroute(statement: ClientStatement<T>, reroute: Reroute): Promise<ClientStatement<T>> {
    const replica = this.#connection
    const moved = await this.#move(statement, reroute.primaryReason ?? 'replica-failed')
    this.#publishReroute(replica, reroute)
    return moved
  }

  #publishReroute({ transaction }: C, { reason, cause, isTentative }: Reroute): void {
    const db = this.#options.statements.executor.cluster.name
    if (!isTentative) publish('tidemark:reroute', () => ({ db, node: transaction.node.id, reason, cause }))
  }

  /** Moves the transaction to the primary, and returns `statement` for that connection. If it rejects, nothing has changed. */
  async #move(statement: ClientStatement<T>, reason: PrimaryReason): Promise<ClientStatement<T>> {
    const { statements } = this.#options
    const { input, scope, options } = statement
    const replica = this.#connection
    this.queue.throwIfAborted()

    const primary = await this.queue.waitFor(wait => this.connectFor(scope, { signal: options.signal ?? wait }))
    try {
      // The other reasons apply to one statement. The later reads are only pinned.
      const isAboutReplica = reason === 'behind' || reason === 'replica-failed'
      await this.#replicaTransaction.repeatOn(primary, statement, isAboutReplica ? reason : 'transaction')
    } catch (error) {
      primary.release(true)
      throw error
    }

    this.onHold(undefined)
    await this.#keep(primary)
    await replica.leave()
    return { ...statement, reason, classified: statements.classify(statements.textOf(input), options, primary.transaction.kept) }
  }
}

/** Whether the application has asked to keep the statement, or its whole transaction, off the primary. */
function staysOnReplica<T extends SqlTypes>({ classified, options }: ClientStatement<T>, replica: SqlHeldConnection<T>): boolean {
  return replica.transaction.isForReplicasOnly || (options.on ?? classified.statement.hint) === 'replica'
}

/** A stream of mysql2 is sent like any other statement, and cannot be repeated after its first row. */
function hasDeliveredRows(input: unknown): boolean {
  return (input as { readonly isSpent?: boolean }).isSpent === true
}

/** Whether the statement is one read, outside a transaction, on a connection to the primary. */
function isSingleReadOnPrimary<T extends SqlTypes>({ statement }: SqlClassified, connection: SqlHeldConnection<T>): boolean {
  return statement.kind === 'read' && !statement.isMulti && connection.onPrimary && !connection.inTransaction
}

/**
 * Whether a read returns the same rows on every connection, and leaves nothing behind. Also true if the application
 * says so, by the comment `tidemark: replica` or an option.
 */
export function runsAnywhere({ statement, standby, state }: SqlClassified): boolean {
  return statement.kind === 'read' && (state === 'none' || standby)
}
