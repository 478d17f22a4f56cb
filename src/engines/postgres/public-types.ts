/** The members of the database object that have the driver's types. */

import type pg from 'pg'
import type { QueryOptions } from '../sql/options/session-options.ts'
import type { SqlBackground } from '../sql/public-database.ts'
import type { QueryInput } from './driver/driver.ts'
import type { RoutedPool } from './pool/routed-pool.ts'

/** Reads and writes without any guarantee. */
export interface Eventual {
  readonly pool: RoutedPool
  query<R extends pg.QueryResultRow = pg.QueryResultRow>(
    input: QueryInput,
    values?: readonly unknown[],
    options?: QueryOptions,
  ): Promise<pg.QueryResult<R>>
}

/** Work that intentionally runs outside of a session. No token covers its writes, and they cause no warning. */
export interface Background extends SqlBackground<RoutedPool> {}
