/** Sessions on MySQL, with their queries and transactions. */
import type { QueryOptions as DriverOptions, Pool, QueryResult } from 'mysql2'
import { type CachedValue, SqlSession } from '../sql/session.js'
import type { QueryOptions, StepOptions, TransactionOptions } from '../sql/session-options.js'
import type { Result } from './driver/request.js'
import type { MysqlTypes } from './mysql-types.js'

/** An open transaction. All its statements run on one connection. */
export interface Transaction {
  query<R extends QueryResult = QueryResult>(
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

/** A session on MySQL or MariaDB. Its reads see everything that it wrote, on whichever node they run. */
export class MysqlSession extends SqlSession<MysqlSessionTypes> {
  /** Runs one statement, and resolves to `[rows, fields]` as mysql2 does. A read goes down the session's ladder. */
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>> {
    return this.send(input, values, options) as Promise<Result<R>>
  }

  protected beginTexts({ readOnly, isolationLevel }: TransactionOptions): readonly string[] {
    const level = isolationLevel === undefined ? [] : [`SET TRANSACTION ISOLATION LEVEL ${isolationLevel.toUpperCase()}`]
    return [...level, readOnly ? 'START TRANSACTION READ ONLY' : 'START TRANSACTION']
  }

  protected isRolledBack(): boolean {
    return false
  }
}
