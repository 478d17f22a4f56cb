/** PostgreSQL's types for the classes of `engines/sql`. */
import type pg from 'pg'
import type { SqlTypes } from '../sql/statement/sql-types.ts'
import type { PostgresNodeSpec } from './config.ts'
import type { Lease } from './connections/application/lease.ts'
import type { PostgresNode } from './connections/postgres-node.ts'
import type { QueryInput } from './driver/driver.ts'
import type { Classified } from './statement/classified.ts'

export interface PostgresTypes extends SqlTypes {
  readonly input: QueryInput
  readonly values: readonly unknown[]
  readonly result: pg.QueryResult
  readonly classified: Classified
  readonly lease: Lease
  readonly spec: PostgresNodeSpec
  readonly node: PostgresNode
}
