/** Sessions on PostgreSQL, with their queries and transactions. */
import type pg from 'pg'
import type { Scope } from '../../core/execution/execution-context.js'
import { keepWritten } from '../../core/execution/own-values.js'
import { Session, type SessionContext, type SessionOptions, type Tokens } from '../../core/session/session.js'
import { TidemarkError } from '../../core/support/errors.js'
import { FLAG, LADDER, oneOf, SCOPE, SIGNAL, TEXT, TIMEOUT, WRITE_POLICY } from '../../core/support/kinds.js'
import { checkOptions, type Kinds } from '../../core/support/options.js'
import { allWrites } from '../../core/token/history.js'
import type { QueryInput } from './driver/driver.js'
import type { Checkout } from './pool/checkout.js'
import type { RoutedPool } from './pool/routed-pool.js'
import type { QueryOptions as StatementOptions } from './query-options.js'
import type { Statements } from './send/statements.js'

export interface QueryOptions extends StatementOptions {
  /** Ends the query after this many milliseconds. Combines with `signal`. Default: no limit. */
  readonly timeoutMs?: number | undefined
}

export interface TransactionOptions
  extends Pick<QueryOptions, 'signal' | 'timeoutMs' | 'scope' | 'writePolicy' | 'ladder' | 'guarantee'> {
  /** Runs in a `READ ONLY` transaction, on a replica that has applied the session's writes if there is one. Default false. */
  readonly readOnly?: boolean
  /** Default: the server's setting. `serializable` always runs on the primary, since standbys do not support it. */
  readonly isolationLevel?: 'read committed' | 'repeatable read' | 'serializable'
}

const LEVELS = { 'read committed': 'READ COMMITTED', 'repeatable read': 'REPEATABLE READ', serializable: 'SERIALIZABLE' } as const

/** The options for one statement in a transaction. All other options are given for the whole transaction. */
type StepOptions = Pick<QueryOptions, 'scope' | 'cache'>

const STEP_OPTIONS: Kinds<StepOptions> = { scope: SCOPE, cache: TEXT }
const COMMON_OPTIONS = {
  ladder: LADDER,
  signal: SIGNAL,
  timeoutMs: TIMEOUT,
  scope: SCOPE,
  writePolicy: WRITE_POLICY,
  guarantee: oneOf('latest'),
}
const QUERY_OPTIONS: Kinds<QueryOptions> = { ...COMMON_OPTIONS, ...STEP_OPTIONS, on: oneOf('primary', 'replica') }
const TRANSACTION_OPTIONS: Kinds<TransactionOptions> = {
  ...COMMON_OPTIONS,
  readOnly: FLAG,
  isolationLevel: oneOf(...Object.keys(LEVELS)),
}

/** An open transaction. All its statements run on one connection. */
export interface Transaction {
  query<R extends pg.QueryResultRow = pg.QueryResultRow>(
    input: QueryInput,
    values?: readonly unknown[],
    options?: StepOptions,
  ): Promise<pg.QueryResult<R>>
  /** Keeps a value in the session cache if the transaction commits: see {@link PostgresSession.put}. */
  put(key: string, value: CachedValue): void
}

/** A value in the session cache: the row or rows that a read with its key would return. */
export type CachedValue = Record<string, unknown> | readonly Record<string, unknown>[]

/** The server answered COMMIT with ROLLBACK, because an earlier statement had failed. Nothing was committed. */
export class RolledBackError extends TidemarkError {
  declare readonly code: 'TIDEMARK_ROLLED_BACK'
  constructor() {
    super(
      'TIDEMARK_ROLLED_BACK',
      'the transaction was rolled back, not committed: a statement in it had failed, and the code caught the error. Let the error reach transaction().',
    )
  }
}

/** The parts of a database that its sessions use. */
export interface PostgresSessionContext extends SessionContext {
  readonly statements: Statements
  checkOut(scope: Scope): Checkout
  createPool(scope: Scope): RoutedPool
  runInScope<T>(session: PostgresSession, work: () => T): T
}

/** A session on PostgreSQL. Its reads see everything that it wrote, on whichever node they run. */
export class PostgresSession extends Session {
  readonly #context: PostgresSessionContext
  #pool: RoutedPool | undefined
  /** Open transactions, the newest last. */
  readonly #transactions: Transaction[] = []

  constructor(context: PostgresSessionContext, tokens: Tokens, options: SessionOptions, origin?: PostgresSession) {
    super(context, tokens, options, origin)
    this.#context = context
  }

  /** A `pg.Pool` whose statements belong to this session, wherever in the code they are sent. */
  get pool(): RoutedPool {
    this.#pool ??= this.#context.createPool(this)
    return this.#pool
  }

  /**
   * Runs one statement. A read goes down the session's ladder. Everything else runs once, on the primary, and the
   * session remembers its position.
   *
   * Rejects with the driver's error, with the signal's reason, or with `NotServedError` or `NotReadyError` when no
   * rung serves the read.
   */
  query<R extends pg.QueryResultRow = pg.QueryResultRow>(
    input: QueryInput,
    values?: readonly unknown[],
    options?: QueryOptions,
  ): Promise<pg.QueryResult<R>> {
    return this.#context.statements.run(this, input, values, statementOptions(options)) as Promise<pg.QueryResult<R>>
  }

  /**
   * Keeps a value in the session cache: a memory for the user's own data. Reads of the same user with
   * `{ cache: key }` may get it from a `sessionCache` rung, until a replica has applied all that this session has
   * written so far.
   *
   * While a transaction of this session is open, the value is kept only if that transaction commits. No other user
   * can read it. The cache is bounded.
   */
  put(key: string, value: CachedValue): void {
    const transaction = this.#transactions.at(-1)
    if (transaction !== undefined) transaction.put(key, value)
    else {
      const position = this.here.uncertain ? undefined : allWrites(this.here)
      keepWritten({ author: this.author, key }, rowsOf(value), position, this.#context.statements.executor.context)
    }
  }

  /**
   * Runs `work` in a transaction. Commits when `work` resolves, and rolls back when it rejects. `work` never runs
   * twice.
   *
   * If the answer to COMMIT is lost, this rejects with the driver's error. The transaction may have committed then.
   * So the next read of the session goes to the primary.
   */
  async transaction<T>(work: (transaction: Transaction) => Promise<T>, options: TransactionOptions = {}): Promise<T> {
    checkOptions('transaction()', options, TRANSACTION_OPTIONS)
    const query = withDeadline(options)
    const client = this.#context.checkOut(this)
    const transaction: Transaction = {
      query: <R extends pg.QueryResultRow>(input: QueryInput, values?: readonly unknown[], own?: StepOptions) => {
        if (own !== undefined) checkOptions('query() of a transaction', own, STEP_OPTIONS)
        return client.run(input, values, own === undefined ? query : { ...query, ...own }) as Promise<pg.QueryResult<R>>
      },
      put: (key, value) => {
        client.keepWhenCommitted(this, key, rowsOf(value))
      },
    }
    let result: T
    try {
      await client.run(beginText(options), undefined, query)
      this.#transactions.push(transaction)
      result = await work(transaction)
    } catch (error) {
      if (client.inTransaction) void client.run('ROLLBACK').catch(() => {})
      client.release()
      await client.settled
      throw error
    } finally {
      const at = this.#transactions.indexOf(transaction)
      if (at >= 0) this.#transactions.splice(at, 1)
    }
    const committing = client.run('COMMIT')
    // The write policy may hold back the result for a while. The connection is free meanwhile.
    client.release()
    if ((await committing).command === 'ROLLBACK') throw new RolledBackError()
    return result
  }

  /**
   * Runs `work` with this as the current session. Statements that `work` sends by `db.pool` then belong to this
   * session, and so do those of all functions that `work` awaits.
   *
   * If `work` returns an ORM's query without awaiting it, the query is started here, and its promise is returned.
   */
  run<T>(work: () => T): T {
    return this.#context.runInScope(this, () => started(work()))
  }

  /**
   * Opens a new session whose reads also see everything that this one has written. For parallel work: `merge` joins
   * the two sessions again.
   */
  fork(): PostgresSession {
    const { guarantee, ladder, quiet } = this
    return new PostgresSession(this.#context, undefined, { guarantee, ladder, quiet }, this)
  }
}

function rowsOf(value: CachedValue): readonly Record<string, unknown>[] {
  return Array.isArray(value) ? value : [value as Record<string, unknown>]
}

/**
 * Starts a query that `work` has returned without awaiting it. Most ORMs start a query only when it is awaited. By
 * then `run` has ended, and the query would not belong to the session.
 */
export function started<T>(result: T): T {
  const { then } = (result ?? {}) as { then?: unknown }
  if (typeof then !== 'function' || result instanceof Promise) return result
  return new Promise((resolve, reject) => then.call(result, resolve, reject)) as T
}

function beginText({ readOnly, isolationLevel }: TransactionOptions): string {
  const level = isolationLevel === undefined ? '' : ` ISOLATION LEVEL ${LEVELS[isolationLevel]}`
  return `BEGIN${level}${readOnly ? ' READ ONLY' : ''}`
}

/** Checks the options of `query()`, and turns `timeoutMs` into a signal. */
export function statementOptions(options: QueryOptions | undefined): StatementOptions | undefined {
  if (options === undefined) return undefined
  checkOptions('query()', options, QUERY_OPTIONS)
  return withDeadline(options)
}

function withDeadline(options: QueryOptions): StatementOptions {
  if (options.timeoutMs === undefined) return options
  // `AbortSignal.timeout` takes whole numbers only.
  const timeout = AbortSignal.timeout(Math.ceil(options.timeoutMs))
  return { ...options, signal: options.signal === undefined ? timeout : AbortSignal.any([options.signal, timeout]) }
}
