/** Sessions on MySQL, with their queries and transactions. */
import type { QueryOptions as DriverOptions, Pool, QueryResult } from 'mysql2'
import type { QueryOptions, StepOptions, TransactionOptions } from '../sql/options/session-options.js'
import { type CachedValue, RolledBackError, SqlSession } from '../sql/session.js'
import { errnoOf } from './driver/driver-errors.js'
import { type Request, type Result, requestOf } from './driver/request.js'
import type { MysqlTypes } from './mysql-types.js'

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

export interface MysqlSessionTypes extends MysqlTypes {
  readonly pool: Pool
  readonly transaction: Transaction
}

/** A deadlock, and MariaDB's conflict with a snapshot. The server rolls back the whole transaction. */
const ROLLS_BACK = new Set([1213, 1020])

/** A session on MySQL or MariaDB. Its reads see all of its writes, whichever server they run on. */
export class MysqlSession extends SqlSession<MysqlSessionTypes> {
  /**
   * Runs one statement, and resolves to `[rows, fields]` as mysql2 does. Reads are routed by the session's ladder, and every
   * other statement runs once, on the primary. Rejects with the driver's error, the signal's reason, or `NotServedError` or
   * `NotReadyError` if no server can serve the read.
   */
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>> {
    return this.send(requestOf('query', input, values), undefined, options) as Promise<Result<R>>
  }

  /** As {@link query}, with a prepared statement. */
  execute<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>> {
    return this.send(requestOf('execute', input, values), undefined, options) as Promise<Result<R>>
  }

  /**
   * Runs `work` in a transaction. Commits when `work` resolves, and rolls back when it rejects. `work` never runs twice.
   *
   * After a deadlock the server has rolled back, and would commit each further statement on its own. So if `work`
   * catches that error, its further statements and this call reject with `RolledBackError`.
   */
  override transaction<R>(work: (transaction: Transaction) => Promise<R>, options?: TransactionOptions): Promise<R> {
    return super.transaction(async ({ query, put }) => {
      let isRolledBack = false
      const run = (method: 'query' | 'execute') => (input: string | DriverOptions, values?: unknown, own?: StepOptions) => {
        const request = requestOf(method, input, values)
        const send: Request['send'] = (connection, done) => {
          if (isRolledBack) throw new RolledBackError()
          request.send(connection, (error, rows, fields) => {
            isRolledBack = ROLLS_BACK.has(errnoOf(error))
            done(error, rows, fields)
          })
        }
        return query<never>({ sql: request.sql, call: request.call, send } as DriverOptions, undefined, own)
      }
      const result = await work({ query: run('query'), execute: run('execute'), put })
      if (isRolledBack) throw new RolledBackError()
      return result
    }, options)
  }

  protected beginTexts({ readOnly, isolationLevel }: TransactionOptions): readonly string[] {
    const level = isolationLevel === undefined ? [] : [`SET TRANSACTION ISOLATION LEVEL ${isolationLevel.toUpperCase()}`]
    return [...level, readOnly ? 'START TRANSACTION READ ONLY' : 'START TRANSACTION']
  }

  protected isRolledBack(): boolean {
    return false
  }
}
