/** Sessions on PostgreSQL, with their queries and transactions. */
import type pg from 'pg'
import type { QueryOptions, StepOptions, TransactionOptions } from '../sql/options/session-options.js'
import { type CachedValue, SqlSession } from '../sql/session.js'
import type { QueryInput } from './driver/driver.js'
import type { PostgresTypes } from './postgres-types.js'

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

export interface PostgresSessionTypes extends PostgresTypes {
  readonly pool: pg.Pool
  readonly transaction: Transaction
}

/** A session on PostgreSQL. Its reads see all of its writes, whichever server they run on. */
export class PostgresSession extends SqlSession<PostgresSessionTypes> {
  /**
   * Runs one statement. Reads are routed by the session's ladder. Every other statement runs once, on the primary, and the
   * session records its position.
   *
   * Rejects with the driver's error, the signal's reason, or `NotServedError` or `NotReadyError` if no server can serve the
   * read.
   */
  query<R extends pg.QueryResultRow = pg.QueryResultRow>(
    input: QueryInput,
    values?: readonly unknown[],
    options?: QueryOptions,
  ): Promise<pg.QueryResult<R>> {
    return this.send(input, values, options) as Promise<pg.QueryResult<R>>
  }

  protected beginTexts({ readOnly, isolationLevel }: TransactionOptions): readonly string[] {
    const level = isolationLevel === undefined ? '' : ` ISOLATION LEVEL ${isolationLevel.toUpperCase()}`
    return [`BEGIN${level}${readOnly ? ' READ ONLY' : ''}`]
  }

  protected isRolledBack({ command }: pg.QueryResult): boolean {
    return command === 'ROLLBACK'
  }
}
