/** What an application sees of a session on PostgreSQL. `session.ts` implements it. */

import type pg from 'pg'
import type { QueryOptions, StepOptions } from '../sql/options/session-options.ts'
import type { CachedValue, SqlSession } from '../sql/sessions/public-session.ts'
import type { QueryInput } from './driver/driver.ts'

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

interface Types {
  readonly pool: pg.Pool
  readonly transaction: Transaction
}

/** A session on PostgreSQL. Its reads see all of its writes, whichever server they run on. */
export interface PostgresSession extends SqlSession<Types> {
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
  ): Promise<pg.QueryResult<R>>
}
