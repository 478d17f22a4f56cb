/** `tidemark()`, and what an application sees of the object that it resolves to. `database.ts` has the inside. */

import type pg from 'pg'
import type { SqlTidemark } from '../sql/public-database.ts'
import { whenStarted } from '../sql/when-started.ts'
import type { NodeAddress, TidemarkConfig } from './config.ts'
import { TidemarkImpl } from './database.ts'
import { loadDriver } from './driver/driver.ts'
import type { PostgresSession } from './public-session.ts'
import type { Eventual } from './public-types.ts'
import type { NodeStatus } from './server/status.ts'

interface Types {
  readonly pool: pg.Pool
  readonly session: PostgresSession
  readonly address: NodeAddress
  readonly status: NodeStatus
  readonly eventual: Eventual
}

/**
 * Connects to a PostgreSQL primary and its streaming replicas.
 *
 * ```ts
 * import { tidemark } from 'tidemark/postgres'
 *
 * const db = await tidemark({
 *   primary: 'postgres://app@db-1/app',
 *   replicas: ['postgres://app@db-2/app'],
 * })
 * ```
 *
 * Resolves once every server has responded or failed. An unusable server causes a warning, and is used as soon as it
 * recovers. Rejects with {@link ConfigurationError} if the configuration is invalid or no server is usable. If all servers
 * time out, it makes five attempts before it rejects. That can take about 20 seconds with the default timeouts.
 */
export async function tidemark(config: TidemarkConfig): Promise<Tidemark> {
  return whenStarted(new TidemarkImpl(config, await loadDriver()))
}

/** A primary and its replicas, used as one database. {@link tidemark} returns it. */
export interface Tidemark extends SqlTidemark<Types> {
  /** OpenTelemetry's name for PostgreSQL. */
  readonly system: 'postgresql'
}

export const Tidemark: {
  /**
   * Like {@link tidemark}, but returns immediately. Use it where you cannot await, as in a module that exports `db.pool`.
   *
   * ```ts
   * import { Tidemark } from 'tidemark/postgres'
   *
   * export const db = Tidemark.open({
   *   primary: 'postgres://app@db-1/app',
   *   replicas: ['postgres://app@db-2/app'],
   * })
   * ```
   *
   * Statements wait until every server has responded or failed. An unreachable server causes a warning, and is used as soon
   * as it responds.
   *
   * If `primary` is the only server, statements do not wait. Tidemark then inspects the server after the first statements,
   * or when you use `ready`, `wake()` or `status()`. Until then it resets the connection after most statements, and
   * `explain()` does not work.
   *
   * Throws {@link ConfigurationError} if the configuration is invalid. Errors that depend on the servers, such as too few
   * distinct servers for a quorum, instead reject `ready` and all statements.
   */
  open(config: TidemarkConfig): Tidemark
} = TidemarkImpl
