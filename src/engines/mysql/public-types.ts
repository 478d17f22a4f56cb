/** The members of the database object that have the driver's types. */

import type { QueryOptions as DriverOptions, Pool, QueryResult } from 'mysql2'
import type { NodeStatus as CoreStatus } from '../../database/node-status.ts'
import type { QueryOptions } from '../sql/options/session-options.ts'
import type { SqlBackground } from '../sql/public-database.ts'
import type { Result } from './driver/request.ts'

/** Reads and writes without any guarantee. */
export interface Eventual {
  readonly pool: Pool
  query<R extends QueryResult = QueryResult>(
    input: string | DriverOptions,
    values?: unknown,
    options?: QueryOptions,
  ): Promise<Result<R>>
}

/** Work that intentionally runs outside of a session. No token covers its writes, and they cause no warning. */
export interface Background extends SqlBackground<Pool> {}

/** The last known state of one server. `applied` and `behind` count transactions. */
export interface NodeStatus extends Omit<CoreStatus, 'epoch' | 'applied'> {
  readonly applied: string | undefined
}
