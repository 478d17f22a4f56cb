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
 * **The states** (`client-states/`). This class queues a statement, `statement-starter.ts` classifies it, and the client's
 * state runs it.
 *
 * - `Unconnected`, until a statement needs a connection. A read-only BEGIN may get a replica's, and all others the primary's.
 * - `OnReplica`, until the transaction ends, or moves to the primary.
 * - `Pinned` to the primary, until the release.
 *
 * Two short states can come before `Pinned`, so that it has no exceptions. `Untouched` survives a failover, and `Provisional`
 * has a transaction that may not need the primary after all.
 *
 * A client that has only left state passes its connection to its caller's next client (`left-state.ts`).
 */

import type { Scope } from '../../../modes/scope.ts'
import type { KeptValue } from '../../../modes/session-cache/session-cache.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { COMMITTED } from '../../../modes/strategies/policy-terms.ts'
import { asPoolWork, isListener } from '../connections/repeated-set-up.ts'
import { needsEntry, withEntry } from '../options/logged-options.ts'
import { NO_OPTIONS, type StatementOptions } from '../options/query-options.ts'
import type { SqlStatements } from '../send/statements.ts'
import { CheckoutState } from '../state/checkout-state.ts'
import { runsAnywhere, type SqlStatement } from '../statement/classified.ts'
import type { Input, SqlTypes, Values } from '../statement/sql-types.ts'
import type { TransactionModes } from '../statement/transaction-modes.ts'
import type { SqlCheckoutOptions } from './checkout-options.ts'
import { ClientBookmarks } from './client-bookmarks.ts'
import type { Client, ClientState, HoldOptions, Running } from './client-states/client-state.ts'
import { OnReplica } from './client-states/on-replica.ts'
import { Pinned } from './client-states/pinned.ts'
import { stateOnPrimary } from './client-states/provisional.ts'
import type { StreamWork } from './client-states/run-stream.ts'
import { Unconnected } from './client-states/unconnected.ts'
import { Untouched } from './client-states/untouched.ts'
import { type ClientStatement, type SqlHeldConnection, type StatementResult, sessionOf } from './held-connection.ts'
import { runWithLeftState } from './left-state.ts'
import { Pipeline } from './queue/pipeline.ts'
import { Queued } from './queue/queued.ts'
import { StatementQueue } from './queue/statement-queue.ts'
import { StatementStarter } from './queue/statement-starter.ts'
import { keepsSnapshot, mustStayMovable } from './transactions/keep-movable.ts'
import type { PlainTransaction } from './transactions/plain-transaction.ts'

const NOTHING: readonly string[] = []

export abstract class SqlCheckout<T extends SqlTypes, C extends SqlHeldConnection<T> = SqlHeldConnection<T>>
  implements Client<T, C>
{
  state: ClientState<T> = new Unconnected(this)
  heldConnection: C | undefined
  readonly statements: SqlStatements<T>
  readonly queue: StatementQueue
  readonly own: CheckoutState<T>
  readonly options: SqlCheckoutOptions<T>
  readonly starter: StatementStarter<T, C>
  readonly #bookmarks: ClientBookmarks<T>
  /** Made when a statement first waits behind another, if the application has asked its driver to pipeline. */
  #pipeline: Pipeline<T> | undefined
  /** `discarded`: it was released with an error, so its running statements may fail. */
  #release: 'released' | 'discarded' | undefined
  /** The error with which {@link holdConnection} has last failed. */
  #connectError: unknown
  /** After this call, `close()` does not wait for the client, because it is released or may never be. */
  protected readonly stopCounting: () => void

  constructor(options: SqlCheckoutOptions<T>) {
    this.options = options
    this.#bookmarks = new ClientBookmarks(options)
    this.starter = new StatementStarter(this)
    this.statements = options.statements
    const caller = options.hasNoCaller ? undefined : this.statements.left.callers.current(options.scope(), options.share)
    this.own = new CheckoutState(this.statements, caller, options.isForUnlock === true)
    this.queue = new StatementQueue(() => this.isClosed && !this.outlivesConnection, options.onDrain)
    this.stopCounting = this.statements.openCheckouts.begin()
  }

  /** Takes a connection by `Executor.begin`, and wraps it. */
  abstract connectFor(scope: Scope, options: HoldOptions): Promise<C>

  /** Whether the error has a known cause on a replica: it lacks a migration, has failed, or refuses what the primary does. */
  abstract mayWorkOnPrimary(classified: T['classified'], error: unknown): boolean

  /** Emits the events of a lost connection, which were held back while the client could outlive it. */
  abstract reportLoss(error: unknown): void

  /** Whether the pool has the driver's option for sending statements without waiting for earlier answers. */
  protected abstract get hasPipelineOption(): boolean

  /** Adds `waitSignal`, the client's share and the engine's own fields for a read that needs none of the client's connections. */
  protected abstract optionsForRead(options: StatementOptions, waitSignal: AbortSignal): StatementOptions

  /** Called when the client begins to keep a connection, and with `undefined` before it releases the connection. */
  protected abstract onHold(heldConnection: C | undefined): Promise<void> | undefined

  /** Whether the connection that the client keeps has closed. */
  get isClosed(): boolean {
    return this.heldConnection?.isClosed === true
  }

  /** The texts that the client has answered itself, and holds back for its next transaction. */
  get unsent(): readonly string[] {
    return NOTHING
  }

  /** The connection that runs the client's statements, unless that is a single routed read. */
  protected get runningOn(): C | undefined {
    return this.heldConnection ?? (this.#pipeline?.connection as C | undefined)
  }

  get isOnPrimary(): boolean {
    return this.heldConnection?.onPrimary === true
  }

  /** As {@link isOnPrimary}, for an application that learns the connection's id. The client keeps that connection then. */
  pinIfOnPrimary(): boolean {
    if (!this.isOnPrimary) return false

    this.keepConnection()
    this.state.pin?.()
    return true
  }

  /** From now on, a failover does not replace the client's connection. */
  keepConnection(): void {
    this.state.keepConnection?.()
  }

  /** Whether the client would go on after the loss of its connection. Libraries must not hear of that loss. */
  get outlivesConnection(): boolean {
    return this.state.outlivesConnection
  }

  get inTransaction(): boolean {
    return this.heldConnection?.inTransaction === true
  }

  /** Resolves when all statements have ended. After a release, the connection is back in its pool by then. */
  get settled(): Promise<unknown> {
    return this.queue.settled
  }

  get isBusy(): boolean {
    return !this.queue.isEmpty
  }

  get isReleased(): boolean {
    return this.#release !== undefined
  }

  get isDiscarded(): boolean {
    return this.#release === 'discarded'
  }

  /**
   * Runs one statement when the client's previous ones have ended. A write policy may hold back the result of a
   * commit until enough servers have applied it. Meanwhile the client can run other statements, or be released. Commit
   * wait holds the later statements, too.
   */
  async run(input: Input<T>, values?: Values<T>, options = NO_OPTIONS): Promise<T['result']> {
    const entry = needsEntry(options) && this.statements.reports.beginEntry(this.options.scope(), this.statements.textOf(input))
    if (entry) return await entry.endAfter(this.run(input, values, withEntry(options, entry)))

    let done: StatementResult<T['result']>
    try {
      const queued = this.queue.isEmpty ? undefined : this.#queuedFor(input, values, options)
      done = await this.enqueue(() => this.#runCancellable(input, values, options, queued), input, queued)
    } catch (error) {
      throw this.failed(error)
    }

    const acknowledged = done.acknowledge?.(options.signal)
    if (acknowledged !== undefined) options.logEntry?.noteHeld()
    if (acknowledged !== undefined) await acknowledged
    return done.result
  }

  /** Releases the client, and its connection when all statements have ended. With `discard`, that is closed at once. */
  releaseClient(discard = false): void {
    this.#release = discard ? 'discarded' : 'released'
    if (this.queue.isEmpty) {
      this.#finishRelease()
      return
    }

    if (discard) {
      this.queue.abort()
      this.runningOn?.cut()
    }
    this.queue.finally(() => this.#finishRelease())
  }

  /** Puts rows into the session cache (the user's own recent values) if a transaction is open, and commits. */
  keepWhenCommitted(session: Session, key: string, value: KeptValue): void {
    if (this.inTransaction)
      this.statements.executor.modes.transactions.putWhenCommitted(this.#connection.transaction, session, key, value)
  }

  /** Takes a connection, and enters the state for it. `plain`: the transaction that begins there, if it lacks READ ONLY. */
  async holdConnection(scope: Scope, options: HoldOptions = NO_OPTIONS, plain?: PlainTransaction<T>): Promise<C> {
    const resetting = this.own.resetConnection()
    if (resetting !== undefined) await resetting
    if (this.continueOnConnection()) return this.#connection

    let connection: C
    try {
      connection = await this.queue.waitFor(wait =>
        this.connectFor(scope, this.withBookmark(scope, { ...options, signal: options.signal ?? wait })),
      )
    } catch (error) {
      this.#connectError = error
      throw error
    }

    options.logEntry?.noteOutcome(connection.transaction.reads.outcome)
    const preparing = this.#keep(connection, this.#firstStateOn(connection, plain))
    if (preparing !== undefined) await preparing
    return connection
  }

  /** Keeps `primary`, which has taken over the transaction, in place of the replica's connection. The caller releases that. */
  moveTo(primary: C, plain: PlainTransaction<T> | undefined): Promise<void> | undefined {
    this.onHold(undefined)
    return this.#keep(primary, stateOnPrimary(this, primary, plain))
  }

  releaseConnection(): void {
    this.#letGo()?.release(this.isDiscarded)
  }

  /** See {@link SqlCheckoutOptions.onConnectFailed}. */
  connectFailed(): void {
    this.stopCounting()
    this.options.onConnectFailed?.()
  }

  /** Whether the rule of `keep-movable.ts` keeps the read-only transaction that `begin` opens off the replicas. */
  needsPrimaryForSnapshot(begin: ClientStatement<T>, modes = begin.classified.statement.modes): boolean {
    return mustStayMovable(begin, this.statements) && this.willKeepSnapshot(modes)
  }

  /** Whether all reads of the transaction that is beginning will use its first snapshot, as far as that is known. */
  protected willKeepSnapshot(modes: TransactionModes | undefined): boolean {
    return keepsSnapshot(modes?.isolation ?? this.statements.defaultIsolation)
  }

  /** With commit wait, a client's reads never go backwards, whichever sessions they belong to. */
  withBookmark<O extends StatementOptions>(scope: Scope, options: O): O {
    return this.#bookmarks.addTo(scope, options, this.heldConnection)
  }

  /** Runs a statement of a client without a connection, if it needs none for good. `undefined`: it needs one. */
  runWithoutConnection(statement: ClientStatement<T>): Promise<T['result']> | undefined {
    const { scope, input, values, classified, options } = statement
    if (!runsAnywhere(classified)) return undefined

    return this.queue.untilAborted(wait => this.statements.run(scope, input, values, this.optionsForRead(options, wait)))
  }

  /** Called for a read that has run without a connection of the client's own. */
  noteRoutedRead(_statement: ClientStatement<T>, _running: Promise<unknown>): void {}

  /** Runs a single read outside a transaction, on the primary's connection that the client keeps. */
  readPinned(statement: ClientStatement<T>): Promise<T['result']> {
    return this.#connection.read(statement)
  }

  /** For a statement that has failed: runs it once more if {@link mayBeginAgain} allows that, and otherwise throws `error`. */
  beginAgain({ input, values, classified, options, isRetry }: ClientStatement<T>, error: unknown): Running<T> {
    if (isRetry || classified.statement.transactionAfter !== 'open' || !this.mayBeginAgain(error)) throw error

    this.releaseConnection()
    return this.runNow(input, values, options, true)
  }

  /** Whether the statement that the driver has just been given is never sent again. A single read may be, even when pinned. */
  protected isSentOnce(input: Input<T>): boolean {
    return this.state instanceof Pinned && (this.inTransaction || this.#factsOf(input).kind === 'write')
  }

  /** Whether a BEGIN has failed only because its connection leads to another server now. */
  protected mayBeginAgain(_error: unknown): boolean {
    return false
  }

  /** Returns the error that the application gets for a failed statement. */
  protected failed(error: unknown): unknown {
    return error
  }

  protected enqueue<R>(job: () => Promise<R>, input?: Input<T>, queued?: Queued<T>): Promise<R> {
    if (!isListener()) return this.#enqueue(job, input, queued)

    const text = input === undefined ? undefined : this.statements.textOf(input)
    return asPoolWork(this.statements, () => this.#enqueue(job, input, undefined), text)
  }

  #enqueue<R>(job: () => Promise<R>, input: Input<T> | undefined, queued: Queued<T> | undefined): Promise<R> {
    if (this.isReleased) return Promise.reject(new Error('Client was released and is not queryable'))

    this.#pipeline?.add(queued)
    if (this.queue.isEmpty) return this.queue.run(job)

    return this.queue.runBehind(job, {
      endsTransaction: () => input !== undefined && this.inTransaction && this.#factsOf(input).kind === 'end',
      isSent: () => queued?.finish !== undefined,
    })
  }

  #queuedFor(input: Input<T>, values: Values<T>, options: StatementOptions): Queued<T> | undefined {
    if (isListener() || !this.hasPipelineOption) return undefined

    this.#pipeline ??= new Pipeline(this)
    return new Queued(input, values, options)
  }

  readyFor(scope: Scope, text: string | undefined, options?: StatementOptions): Promise<void> | undefined {
    const onPrimary = this.heldConnection?.onPrimary
    if (!onPrimary) return this.statements.readyFor(scope, text, options, onPrimary === false)

    // Nothing is left to route, but the session's write policy could fail a read that is not known to be one.
    const writePolicy = options?.writePolicy ?? sessionOf(scope)?.writePolicy
    const hasPolicy = writePolicy !== undefined && writePolicy !== COMMITTED
    // On the primary pool, such a read would also give the session a token.
    const routedAs = options !== undefined && options.side === 'primary' ? scope : 'primary'
    return this.statements.readyFor(routedAs, text, hasPolicy ? { ...options, writePolicy } : options)
  }

  /** Runs the statement at the head of the client's queue. It may also throw. `isRetry`: see {@link beginAgain}. */
  runNow(input: Input<T>, values: Values<T>, own: StatementOptions, isRetry = false): Running<T> {
    return this.starter.run(input, values, own, isRetry)
  }

  /** Lends `work` a connection for a cursor or a stream. Call it within {@link enqueue}. */
  protected stream(text: string | undefined, work: StreamWork<T, C>): Promise<unknown> {
    return this.starter.stream(text, work, error => this.#fail(text ?? '', NO_OPTIONS, error))
  }

  #runCancellable(input: Input<T>, values: Values<T>, options: StatementOptions, queued: Queued<T> | undefined): Running<T> {
    const fail = (error: unknown) => this.#fail(input, options, error)
    try {
      const pipelined = queued && this.#pipeline?.run(queued)
      if (pipelined !== undefined) return pipelined.catch(fail)

      const running = this.own.isSettled ? this.runNow(input, values, options) : runWithLeftState(this, input, values, options)
      return running.catch(fail)
    } catch (error) {
      return fail(error)
    }
  }

  /** Takes over the connection with the state that the caller has left. Returns whether there is one. */
  continueOnConnection(): boolean {
    const connection = this.own.takeConnection() as C | undefined
    if (connection === undefined) return false

    connection.announceNextUser()
    void this.#keep(connection, new Pinned(this, connection))
    return true
  }

  /**
   * Rejects with the error of the statement at the head of the queue. A cancel request or a signal may have ended it before it
   * was sent. The application cannot tell, so its transaction must fail as it would on the server, or the rest would commit.
   */
  async #fail(input: Input<T>, { signal }: StatementOptions, error: unknown): Promise<never> {
    this.own.noteUse()
    if (this.#failsWaiting(input, error)) this.queue.failWaiting(error)

    if (this.queue.isCancelled || signal?.aborted) {
      await this.heldConnection?.abort()
      if (this.heldConnection?.isNeeded === false) this.releaseConnection()
    }
    throw error
  }

  /** Whether the statements behind this failed one must fail with it: see `StatementQueue.failWaiting`. */
  #failsWaiting(input: Input<T>, error: unknown): boolean {
    if (this.heldConnection !== undefined || !this.queue.hasWaiting) return false

    const { kind, transactionAfter, leavesState } = this.#factsOf(input)
    if (transactionAfter === 'open') return true
    // On a server, a cancel request ends only one statement, but it never finds a SET waiting.
    return this.queue.isCancelled ? kind === 'session' || leavesState : error === this.#connectError
  }

  #finishRelease(): void {
    if (this.own.isSettled || !this.#leaveState()) this.releaseConnection()
    this.stopCounting()
  }

  /** Returns whether the client's state stays with its caller. */
  #leaveState(): boolean {
    const { heldConnection: connection, unsent } = this
    const isEnded = this.isDiscarded || this.isClosed || connection?.isSpoiled === true
    const left = this.own.release({ connection, isEnded, unsent })
    if (left === undefined) return false

    this.#letGo()
    if (connection?.onPrimary === false) void connection.leave()
    else connection?.pin()
    this.statements.left.keep(left.caller, left.state)
    return true
  }

  /** Returns the connection that the client has held until now. */
  #letGo(): C | undefined {
    const { heldConnection } = this
    if (heldConnection === undefined) return undefined

    this.heldConnection = undefined
    this.state = new Unconnected(this)
    this.onHold(undefined)
    return heldConnection
  }

  #factsOf(input: Input<T>): SqlStatement {
    return this.statements.classify(this.statements.textOf(input)).statement
  }

  #firstStateOn(connection: C, plain: PlainTransaction<T> | undefined): ClientState<T> {
    if (!connection.onPrimary) return new OnReplica(this, connection, plain)

    const waitsForFailover = this.statements.executor.failover.limitMs > 0
    return waitsForFailover ? new Untouched(this, connection, plain) : stateOnPrimary(this, connection, plain)
  }

  #keep(connection: C, state: ClientState<T>): Promise<void> | undefined {
    this.heldConnection = connection
    this.state = state

    const preparing = this.onHold(connection)
    if (this.isDiscarded) connection.cut()
    return preparing
  }

  /** The connection that the client holds, for steps that run only while it has one. */
  get #connection(): C {
    if (this.heldConnection === undefined) throw new Error('Client holds no connection')
    return this.heldConnection
  }
}
