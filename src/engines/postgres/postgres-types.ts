/** PostgreSQL's types for the classes of `engines/sql`. */
import type pg from 'pg'
import type { SqlTypes } from '../sql/statement/sql-types.js'
import type { PostgresNodeSpec } from './config.js'
import type { Lease } from './connections/application/lease.js'
import type { PostgresNode } from './connections/postgres-node.js'
import type { QueryInput } from './driver/driver.js'
import type { Classified } from './statement/classified.js'

export interface PostgresTypes extends SqlTypes {
  readonly input: QueryInput
  readonly values: readonly unknown[]
  readonly result: pg.QueryResult
  readonly classified: Classified
  readonly lease: Lease
  readonly spec: PostgresNodeSpec
  readonly node: PostgresNode
}
