/** MySQL's types for the classes that all SQL engines share. */
import type { QueryOptions } from 'mysql2'
import type { SqlTypes } from '../sql/statement/sql-types.ts'
import type { MysqlNodeSpec } from './config.ts'
import type { Lease } from './connections/application/lease.ts'
import type { MysqlNode } from './connections/mysql-node.ts'
import type { Request, Result } from './driver/request.ts'
import type { Classified } from './statement/index.ts'

export interface MysqlTypes extends SqlTypes {
  /** Anything but a {@link Request} is sent by mysql2's `query`. */
  readonly input: Request | QueryOptions
  readonly values: unknown
  readonly result: Result
  readonly classified: Classified
  readonly lease: Lease
  readonly spec: MysqlNodeSpec
  readonly node: MysqlNode
}
