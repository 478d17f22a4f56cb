/** `tidemark()`, and what an application sees of the object that it resolves to. `database.ts` has the inside. */

import type { Pool } from 'mysql2'
import type { SqlTidemark } from '../sql/public-database.ts'
import { whenStarted } from '../sql/when-started.ts'
import type { NodeAddress, TidemarkConfig } from './config.ts'
import { TidemarkImpl } from './database.ts'
import { loadDriver } from './driver/driver.ts'
import type { MysqlSession } from './public-session.ts'
import type { Eventual, NodeStatus } from './public-types.ts'

interface Types {
  readonly pool: Pool
  readonly session: MysqlSession
  readonly address: NodeAddress
  readonly status: NodeStatus
  readonly eventual: Eventual
}

/**
 * Connects to a MySQL or MariaDB primary and its replicas.
 *
 * ```ts
 * import { tidemark } from 'tidemark/mysql'
 *
 * const db = await tidemark({
 *   primary: 'mysql://app@db-1/app',
 *   replicas: ['mysql://app@db-2/app'],
 * })
 * ```
 *
 * Resolves once every server has responded or failed. An unusable server causes a warning, and is used as soon as it
 * recovers. Rejects with `ConfigurationError` if the configuration is invalid or no server is usable.
 */
export async function tidemark(config: TidemarkConfig): Promise<Tidemark> {
  return whenStarted(new TidemarkImpl(config, await loadDriver()))
}

/** A primary and its replicas, used as one database. {@link tidemark} returns it. */
export interface Tidemark extends SqlTidemark<Types> {
  /** OpenTelemetry's name for MySQL. */
  readonly system: 'mysql'
}

export const Tidemark: {
  /**
   * Like {@link tidemark}, but returns immediately, as mysql2's `createPool()` does. Statements wait until every server has
   * responded or failed, unless `primary` is the only server. Unreachable servers are used as soon as they respond. Throws
   * `ConfigurationError` if the configuration is invalid.
   *
   * ```ts
   * import { Tidemark } from 'tidemark/mysql'
   *
   * export const db = Tidemark.open({
   *   primary: 'mysql://app@db-1/app',
   *   replicas: ['mysql://app@db-2/app'],
   * })
   * ```
   */
  open(config: TidemarkConfig): Tidemark
} = TidemarkImpl
