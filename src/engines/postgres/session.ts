/** Sessions on PostgreSQL, with their queries and transactions. */

import type pg from 'pg'
import type { QueryOptions, TransactionOptions } from '../sql/options/session-options.ts'
import { SqlSessionImpl } from '../sql/sessions/session.ts'
import type { QueryInput } from './driver/driver.ts'
import type { PostgresTypes } from './postgres-types.ts'
import type { PostgresSession, Transaction } from './public-session.ts'

export interface PostgresSessionTypes extends PostgresTypes {
  readonly pool: pg.Pool
  readonly transaction: Transaction
}

export class PostgresSessionImpl extends SqlSessionImpl<PostgresSessionTypes> implements PostgresSession {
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
