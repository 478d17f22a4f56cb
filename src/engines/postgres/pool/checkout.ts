/**
 * Runs the statements of a checked-out `pg` client, from `connect()` to `release()`.
 *
 * **The rule.** From its first statement that may read or leave connection state, a client keeps one connection to
 * the primary, until its release. Only reads and read-only transactions before that statement may go to replicas.
 *
 * **Why.** Users of a client expect one connection. Settings, temporary tables, locks, `lastval()` and the process id
 * belong to *one* connection. Suppose that a function sets the tenant on one connection, and the next read runs on
 * another. That read would show another tenant's rows.
 *
 * No list of functions can tell which statements use such state. So Tidemark assumes it of every statement, unless it
 * can rule it out (`state-use.ts`). A read without connection state returns the same rows on every connection that
 * has the session's writes.
 *
 * Settings of the planner are the one kind of state that a client takes from one connection to the next
 * (`planner-settings.ts`).
 *
 * **The effect.** Some libraries check out a client for each statement: their reads can go to replicas. Other
 * programs keep a client for longer: like a plain pool, it gives them one connection to the primary.
 */
import type pg from 'pg'
import type { Scope } from '../../../core/execution/execution-context.js'
import { Reroute } from '../../../core/routing/reroute.js'
import type { Session } from '../../../core/session/session.js'
import { ServerReplacedError } from '../connections/pooler.js'
import { type Connection, type QueryInput, statementText } from '../driver/driver.js'
import {
  breaksConnection,
  codeOf,
  isCatalogError,
  isRefusedByStandby,
  isServerError,
  rerouteReasonOf,
  withCallersStack,
} from '../driver/driver-errors.js'
import { withSettings } from '../driver/with-settings.js'
import type { QueryOptions } from '../query-options.js'
import type { Classified } from '../statement/classified.js'
import { type Callback, callBack } from './callback.js'
import { bindCursorCallbacks } from './callers-context.js'
import type { CheckoutOptions } from './checkout-options.js'
import { LatestTransaction } from './latest-transaction.js'
import { isAccepted, noteAccepted, PlannerSettings, setsPlanner } from './planner-settings.js'
import { dropStandIn, newStandIn } from './stand-in-id.js'
import { StatementQueue } from './statement-queue.js'
import { isSubmittable, type Submittable, textOf, watchForClose } from './submittable.js'
import { type StatementResult, TiedConnection } from './tied-connection.js'
import { UntiedReads } from './untied-reads.js'

interface Begun {
  readonly input: QueryInput
  readonly values?: readonly unknown[] | undefined
  readonly options: QueryOptions
}

export class Checkout {
  readonly #options: CheckoutOptions
  #tied: TiedConnection | undefined
  /**
   * The BEGIN of a read-only transaction that runs on a replica, and the statements such as SET LOCAL that have
   * followed. They are sent again if the transaction must move to the primary.
   */
  #begun: Begun[] = []
  /** Set while a read-only transaction with the guarantee `latest` runs on a replica. */
  #latest: LatestTransaction | undefined
  #released = false
  /** The client was released with an error: its running statements may fail. */
  #discarded = false
  readonly #queue: StatementQueue
  #types: pg.TypeOverrides | undefined
  /** The server has announced that it ends the connection. */
  #isLost = false
  #untied: UntiedReads | undefined
  #standIn: number | undefined

  constructor(options: CheckoutOptions) {
    this.#options = options
    const isClosed = () => this.connection?.connection?.stream?.destroyed === true
    this.#queue = new StatementQueue(isClosed, options.onDrain)
  }

  /** The connection that the client keeps, if any. */
  get connection(): Connection | undefined {
    return this.#tied?.lease.connection
  }

  get isOnPrimary(): boolean {
    return this.#tied?.onPrimary === true
  }

  /**
   * The id by which `pg_cancel_backend()` finds the client's statement. While the client keeps a connection to the
   * primary, it is the id of the server process. Otherwise it is a stand-in: see `stand-in-id.ts`.
   */
  get processID(): number {
    if (this.isOnPrimary) return this.connection!.processID!
    this.#standIn ??= newStandIn(terminate => this.#cancel(terminate))
    if (this.#released) this.#dropStandIn()
    return this.#standIn
  }

  /**
   * To be called before the application hears of a notification. It tells of a commit that replicas may lack. So the
   * session's next read needs the primary's position.
   */
  readonly notified = (): void => sessionOf(this.#options.scope())?.sawUnbounded(undefined)

  get inTransaction(): boolean {
    return this.#tied?.inTransaction === true
  }

  /**
   * Like `pg.Client.query`: with a text, a configuration, or a `Submittable` (a cursor, a query stream). Returns a
   * promise or calls back.
   */
  readonly query = (
    input: QueryInput | Submittable,
    values?: readonly unknown[] | Callback<pg.QueryResult>,
    callback?: Callback<pg.QueryResult>,
  ): unknown => {
    if (input == null) throw new TypeError('Client was passed a null or undefined query')
    const done = typeof values === 'function' ? values : callback
    if (isSubmittable(input)) {
      input.callback ||= done
      void this.submit(input)
      return input
    }
    const bound = typeof values === 'function' ? undefined : (values ?? (input as pg.QueryConfig).values)
    const result = this.run(this.#withTypes(input), bound)
    const own = done ?? (input as { callback?: Callback<pg.QueryResult> }).callback
    if (own === undefined) return result
    callBack(result, own)
    return undefined
  }

  /**
   * Runs one statement when the client's previous ones have ended. A write policy may hold back the result of a
   * commit until enough nodes have applied it. Meanwhile the client can run other statements, or be released.
   */
  async run(input: QueryInput, values?: readonly unknown[], options: QueryOptions = {}): Promise<pg.QueryResult> {
    const { result, held } = await this.#enqueue(() => this.#run(input, values, options)).catch(error => {
      this.#isLost ||= isServerError(error) && breaksConnection(error)
      throw withCallersStack(error)
    })
    if (held !== undefined) {
      const { executor } = this.#options.statements
      await executor.acknowledged(held.sessions, held.position, held.policy, options.signal)
    }
    return result
  }

  /** Runs a cursor or a stream after the previous statements. Resolves at its end, to the error that it got, if any. */
  submit(submittable: Submittable): Promise<unknown> {
    bindCursorCallbacks(submittable)
    const stopWatching = watchForClose(submittable)
    return this.#enqueue(() => this.#submit(submittable, stopWatching)).catch(error => {
      stopWatching()
      process.nextTick(() => submittable.handleError(error, undefined))
      return error
    })
  }

  /** Takes a connection to the primary at once, and gives it to the application. Rejects when it cannot get one. */
  async connect(pipeline: boolean): Promise<Connection> {
    await this.#tieToPrimary(this.#options.scope(), {})
    const { lease } = this.#tied!
    lease.lend(pipeline)
    return lease.connection
  }

  /** Sets the parser for a PostgreSQL type, from the client's next statement on. A query's own `types` come first. */
  readonly setTypeParser = (...args: unknown[]): void => {
    this.#types ??= new this.#options.driver.TypeOverrides(this.#ownTypes)
    ;(this.#types.setTypeParser as (...args: unknown[]) => void)(...args)
  }

  readonly getTypeParser = (...args: unknown[]): unknown =>
    ((this.#types ?? this.#ownTypes).getTypeParser as (...args: unknown[]) => unknown)(...args)

  /**
   * Releases the client. Its connection goes back to the pool when all statements have ended. With `error`, the
   * connection is closed at once.
   */
  readonly release = (error?: Error | boolean): void => {
    if (this.#released) throw new Error('Release called on client which has already been released to the pool.')
    this.#released = true
    this.#discarded = Boolean(error)
    if (this.#queue.isEmpty) this.#untie()
    else {
      if (this.#discarded) {
        this.#queue.abort()
        this.#tied?.cut()
      }
      this.#queue.finally(() => this.#untie())
    }
    this.#dropStandIn()
    this.#options.onRelease?.(error, this.settled)
    if (this.#isLost && !this.#discarded) this.#options.onLoss?.()
  }

  /** Resolves when all statements have ended. After a release the connection has been given back by then, too. */
  get settled(): Promise<unknown> {
    return this.#queue.settled
  }

  get isBusy(): boolean {
    return !this.#queue.isEmpty
  }

  get isReleased(): boolean {
    return this.#released
  }

  /**
   * Puts rows into the session cache (the user's own recent values) if the open transaction commits. Returns false
   * when no transaction is open.
   */
  keepWhenCommitted(session: Session, key: string, rows: readonly Record<string, unknown>[]): boolean {
    if (!this.inTransaction) return false
    this.#tied!.keepWhenCommitted(session, key, rows)
    return true
  }

  /** The type parsers of the client's connection. Without a connection, those of the driver. */
  get #ownTypes(): pg.CustomTypesConfig {
    const { connection } = this
    if (connection === undefined) return this.#options.driver.types
    return { getTypeParser: (...args: unknown[]) => (connection.getTypeParser as (...args: unknown[]) => never)(...args) }
  }

  #withTypes(input: QueryInput): QueryInput {
    if (this.#types === undefined || (input as pg.QueryConfig).types !== undefined) return input
    return withSettings(input, { types: this.#types })
  }

  #enqueue<T>(job: () => Promise<T>): Promise<T> {
    if (this.#released) return Promise.reject(new Error('Client was released and is not queryable'))
    return this.#queue.run(job)
  }

  #readyFor(scope: Scope, text: string | undefined, options?: QueryOptions): Promise<void> | undefined {
    const tied = this.#tied
    // The look-up needs a session of the pooler, and such transactions may hold them all.
    if (tied?.onPrimary && tied.inTransaction && tied.lease.pooler !== undefined) return undefined
    return this.#options.statements.readyFor(tied?.onPrimary ? 'primary' : scope, text, options, tied?.onPrimary === false)
  }

  async #run(
    input: QueryInput,
    values: readonly unknown[] | undefined,
    options: QueryOptions,
    isLast = false,
  ): Promise<StatementResult> {
    const { statements } = this.#options
    const scope = this.#options.scope(statementText(input))
    const opening = this.#readyFor(scope, statementText(input), options)
    if (opening !== undefined) await opening
    this.#queue.throwIfAborted()
    const classified = statements.classify(statementText(input), options, this.#tied?.searchPath)
    const wasOnPrimary = this.isOnPrimary
    if (this.#tied === undefined) {
      this.#untied ??= new UntiedReads()
      if (runsAnywhere(classified))
        return { result: await this.#queue.untilAborted(statements.run(scope, input, values, this.#untied.mark(options))) }
      const text = statementText(input)
      if (!values?.length && setsPlanner(text)) return await this.#carry(text, classified, scope)
      if (isReadOnlyBegin(classified, options)) await this.#tieToReplica(scope, { input, options })
      else await this.#tieToPrimary(scope, options)
    } else if (this.#tied.isReplaceable && !this.#tied.takes(classified)) await this.#moveToPrimary()
    else if (this.#latest !== undefined) await this.#catchUp(this.#latest, classified, options.signal)
    this.#queue.throwIfAborted()
    const tied = this.#tied!
    // Sent like any other read on the primary. So it settles the session, and has an outcome.
    if (isSingleRead(classified) && tied.onPrimary && !tied.inTransaction)
      return { result: await tied.read(scope, { input, values }, classified, options) }
    const arriving = wasOnPrimary ? tied.waitForOtherRegions(classified, sessionOf(scope), options) : undefined
    if (arriving !== undefined) await arriving
    const isFirst = tied.isReplaceable
    try {
      const answer = await tied.query(input, values, classified, sessionOf(scope), options)
      if (tied.isReplaceable && classified.statement.kind === 'session') this.#begun.push({ input, values, options })
      return answer
    } catch (error) {
      // The transaction has not begun yet. So it can begin on the server that is the primary, or a replica, now.
      if (error instanceof ServerReplacedError && !isLast) {
        this.#untie()
        return await this.#run(input, values, options, true)
      }
      // Nothing has been read in this transaction yet, so it can begin on the primary instead.
      if (!isFirst || !mayWorkOnPrimary(classified, error)) throw error
      await this.#moveToPrimary()
      return await this.#tied!.query(input, values, classified, sessionOf(scope), options)
    } finally {
      if (this.#tied?.isNeeded === false) this.#untie()
    }
  }

  /** Runs a SET for the planner, and takes no connection for good. */
  async #carry(text: string, classified: Classified, scope: Scope): Promise<StatementResult> {
    const { statements, driver } = this.#options
    if (!isAccepted(statements, text)) {
      await this.#tieToPrimary(scope, {})
      await this.#tied!.query(text, undefined, classified, undefined, {}).finally(() => this.#untie())
      noteAccepted(statements, text)
    }
    this.#untied!.settings ??= new PlannerSettings()
    this.#untied!.settings.add(text)
    return { result: Object.assign(new driver.Result('', driver.types), { command: 'SET' }) }
  }

  async #cancel(terminate: boolean): Promise<void> {
    if (this.#tied !== undefined) return this.#tied.cancel(terminate)
    const { rejectRead } = this.#queue
    await this.#untied?.cancel()
    // The read may wait for a replica, or share its connection with others. Then only the wait for it can end.
    const error = new this.#options.driver.DatabaseError('canceling statement due to user request', 0, 'error')
    rejectRead?.(Object.assign(error, { severity: 'ERROR', code: '57014' }))
  }

  /** The stand-in works until the client's last statement has ended. */
  #dropStandIn(): void {
    const id = this.#standIn
    if (id !== undefined) void this.settled.then(() => dropStandIn(id))
  }

  /** Runs a cursor or a stream on one connection until it has ended, since a cursor stays open across round trips. */
  async #submit(submittable: Submittable, stopWatching: () => boolean): Promise<unknown> {
    const { statements } = this.#options
    const scope = this.#options.scope(textOf(submittable))
    const text = textOf(submittable)
    const opening = this.#readyFor(scope, text)
    if (opening !== undefined) await opening
    const classify = () => statements.classify(text, undefined, this.#tied?.searchPath)
    if (this.#tied === undefined) await this.#tieForCursor(scope, classify)
    else if (this.#tied.onPrimary) await this.#tied.waitForOtherRegions(classify(), sessionOf(scope), {})
    else if (this.#tied.isReplaceable && !this.#tied.takes(classify())) await this.#moveToPrimary()
    else if (this.#latest !== undefined) await this.#catchUp(this.#latest, classify())
    // Through a pooler, only a transaction stays on one server.
    const isEnclosed = this.#tied!.lease.pooler !== undefined && !this.inTransaction && classify().standby
    if (isEnclosed) await this.#run('BEGIN READ ONLY', undefined, {})
    const tied = this.#tied!
    try {
      this.#queue.throwIfAborted()
      if (stopWatching()) throw new Error('The cursor was closed before it was sent')
      const error = await tied.submit(submittable, classify(), sessionOf(scope))
      // This read cannot be repeated, since the application may have rows from it. But the next read with this text
      // goes to the primary.
      if ((isEnclosed || !tied.isNeeded) && text !== undefined && isRefusedByStandby(error))
        statements.classifier.rememberPrimary(text)
      return error
    } finally {
      if (isEnclosed) await this.#run('COMMIT', undefined, {}).catch(() => {})
      if (this.#tied === tied && !tied.isNeeded) this.#untie()
    }
  }

  async #tieForCursor(scope: Scope, classify: () => Classified): Promise<void> {
    const classified = classify()
    if (runsAnywhere(classified) && classified.standby) await this.#tieToReplica(scope)
    // This connection may have another search path than expected. Then a name may mean another object.
    if (this.#tied?.takes(classify()) === true) return
    this.#untie()
    await this.#tieToPrimary(scope, {})
  }

  /** Takes a connection to a node that has the session's writes: a replica or the primary, as the ladder decides. */
  async #tieToReplica(scope: Scope, begun?: Begun): Promise<void> {
    if (scope === 'primary') return this.#tieToPrimary(scope, begun?.options ?? {})
    const { statements } = this.#options
    const { cluster, nodes } = statements.executor.context
    const { result, outcome } = await statements.executor.route(scope, begun?.options ?? {}, async (lease, node, fence) => {
      // With several servers behind one address, the server's position would have to be checked inside the transaction.
      // That is too late: the snapshot has been taken by then.
      if (node.balanced && (fence.kind === 'at' || sessionOf(scope)?.guarantee === 'monotonic-reads')) {
        lease.release()
        throw new Reroute('not-caught-up')
      }
      return new TiedConnection(lease, nodes.get(node)!, statements)
    })
    this.#begun = begun === undefined ? [] : [begun]
    if (begun !== undefined && outcome.guarantee === 'latest' && !result.onPrimary) {
      this.#latest = new LatestTransaction(statements.executor, result.lease, cluster.node(outcome.node))
    }
    await this.#tie(result)
  }

  /** Before a statement of a read-only transaction with the guarantee `latest`: see {@link LatestTransaction}. */
  async #catchUp(latest: LatestTransaction, classified: Classified, signal?: AbortSignal): Promise<void> {
    if (!(await latest.allows(classified, this.#tied!.isReplaceable, signal))) await this.#moveToPrimary()
  }

  async #tieToPrimary(scope: Scope, { signal }: QueryOptions): Promise<void> {
    const { statements } = this.#options
    const { lease, node } = await statements.executor.acquirePrimary(signal, sessionOf(scope))
    await this.#tie(new TiedConnection(lease, statements.executor.context.nodes.get(node)!, statements))
  }

  /**
   * Moves a read-only transaction from a replica to the primary, because its first statement cannot run on the
   * replica. Ends the transaction on the replica, and begins it again on the primary.
   */
  async #moveToPrimary(): Promise<void> {
    const { statements } = this.#options
    // If this fails, the connection is closed.
    await this.#tied!.query('ROLLBACK', undefined, statements.classify('ROLLBACK'), undefined, {}).catch(() => {})
    this.#untie()
    for (const { input, values, options } of this.#begun) await this.#run(input, values, { ...options, on: 'primary' })
  }

  #tie(tied: TiedConnection): Promise<void> | undefined {
    this.#tied = tied
    this.#options.onTie?.(tied.lease.connection)
    if (this.#discarded) tied.cut()
    return this.#untied?.settings?.applyTo(tied.lease)
  }

  #untie(): void {
    const tied = this.#tied
    if (tied === undefined) return
    this.#tied = this.#latest = undefined
    this.#options.onTie?.(undefined)
    tied.release(this.#discarded)
  }
}

function sessionOf(scope: Scope): Session | undefined {
  return typeof scope === 'object' ? scope : undefined
}

/**
 * Whether a read returns the same rows on every connection, and leaves nothing behind. Also true if the application
 * says so, by the comment `tidemark: replica` or an option.
 */
function runsAnywhere({ statement, standby, state }: Classified): boolean {
  return statement.kind === 'read' && (state === 'none' || standby)
}

/**
 * Whether the error may be the replica's own. It may lack a migration, or have failed. And it refuses some things that
 * a read-only transaction may do: SERIALIZABLE, the primary's snapshot, an unlogged table.
 */
function mayWorkOnPrimary({ statement }: Classified, error: unknown): boolean {
  if (statement.kind === 'session') return isServerError(error) && codeOf(error) !== QUERY_CANCELED
  return isCatalogError(error) || (statement.kind === 'read' && rerouteReasonOf(error, true) !== undefined)
}

const QUERY_CANCELED = '57014'

function isSingleRead({ statement }: Classified): boolean {
  return statement.kind === 'read' && !statement.isMulti
}

function isReadOnlyBegin({ statement }: Classified, options: QueryOptions): boolean {
  return statement.kind === 'begin' && statement.readOnly && options.on !== 'primary' && statement.hint !== 'primary'
}
