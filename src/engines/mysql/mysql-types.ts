/** MySQL's types for the classes that all SQL engines share. */
import type { QueryOptions } from 'mysql2'
import type { SqlTypes } from '../sql/statement/sql-types.js'
import type { MysqlNodeSpec } from './config.js'
import type { Lease } from './connections/lease.js'
import type { MysqlNode } from './connections/mysql-node.js'
import type { Request, Result } from './driver/request.js'
import type { Classified } from './statement/index.js'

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
