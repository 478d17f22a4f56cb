/** What an application sees of a session on MySQL. `session.ts` implements it. */

import type { QueryOptions as DriverOptions, Pool, QueryResult } from 'mysql2'
import type { QueryOptions, StepOptions, TransactionOptions } from '../sql/options/session-options.ts'
import type { CachedValue, SqlSession } from '../sql/sessions/public-session.ts'
import type { Result } from './driver/request.ts'

/** An open transaction. All its statements run on one connection. */
export interface Transaction {
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: StepOptions,
  ): Promise<Result<R>>
  /** As `query`, with a prepared statement. */
  execute<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: StepOptions,
  ): Promise<Result<R>>
  /** Keeps a value in the session cache if the transaction commits: see {@link MysqlSession.put}. */
  put(key: string, value: CachedValue): void
}

interface Types {
  readonly pool: Pool
  readonly transaction: Transaction
}

/** A session on MySQL or MariaDB. Its reads see all of its writes, whichever server they run on. */
export interface MysqlSession extends SqlSession<Types> {
  /**
   * Runs one statement, and resolves to `[rows, fields]` as mysql2 does. Reads are routed by the session's ladder, and every
   * other statement runs once, on the primary. Rejects with the driver's error, the signal's reason, or `NotServedError` or
   * `NotReadyError` if no server can serve the read.
   */
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>>

  /** As {@link query}, with a prepared statement. */
  execute<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>>

  /**
   * Runs `work` in a transaction. Commits when `work` resolves, and rolls back when it rejects. `work` never runs twice.
   *
   * After a deadlock the server has rolled back, and would commit each further statement on its own. So if `work`
   * catches that error, its further statements and this call reject with `RolledBackError`.
   */
  transaction<R>(work: (transaction: Transaction) => Promise<R>, options?: TransactionOptions): Promise<R>
}
