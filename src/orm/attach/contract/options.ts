/** The public types of the adapters. They name no driver, because an application has the types of only one. */
import type { NodeStatus } from '../../../database/node-status.ts'
import type { AuthorityFunction, MonitorOptions, SqlConfig, SqlNodeOptions } from '../../../engines/sql/config/config.ts'
import type { QueryOptions } from '../../../engines/sql/options/session-options.ts'
import type { PublicTypes, SqlTidemark } from '../../../engines/sql/public-database.ts'
import type { SqlSession } from '../../../engines/sql/sessions/public-session.ts'
import type { CanarySession } from '../../../engines/sql/tables/canary.ts'
import type { TokenStore } from '../../../modes/sessions/store/token-store.ts'

/** On PostgreSQL, a `pg.Pool` is an address too. */
type Address = string | NodeOptions | { readonly totalCount: number }

interface NodeOptions extends SqlNodeOptions<object, object> {
  /**
   * PostgreSQL only: the URL of this server without its pooler, as for `tidemark()`. Without `url`, `config` and `pool`, it belongs
   * to the ORM's own address: its primary, or its replica or reader at the same place in the list. So does `balanced`.
   */
  readonly directUrl?: string | undefined
}

/**
 * The options of `tidemark()` for the ORM's database. They override the ORM's configuration, which supplies `primary`,
 * `pool` and `connectTimeoutMs`. With `nodes` or `regions`, the ORM's addresses are not used.
 */
export interface AttachOptions extends SqlConfig<Address> {
  /** Options of the driver's pool. Each overrides the ORM's, except that `onConnect` runs after the ORM's own setup. */
  readonly pool?: object
  /**
   * For Sequelize or TypeORM with `replication`: keeps the ORM's choice of pool, as `db.primary.pool` and `db.replica.pool` do.
   * Only reads that a replica cannot serve with the guarantee move to the primary. If the ORM has no replica, as in development,
   * the primary serves everything. `attach()` then refuses further servers in its own options, because the ORM would never read
   * from them. Default false.
   */
  readonly keepRouting?: boolean
  /**
   * For an application that has a second instance of the ORM for each replica: those instances. The first argument of `attach()`
   * then acts as `db.primary.pool` and each reader as `db.replica.pool`, all in the same session. So a reader sees its user's
   * writes, and refuses to write. A reader may have `replication`, with the writer's server as its primary. It then keeps its
   * two pools, as with `keepRouting`, and can write unless its own connections to the primary are read-only.
   *
   * Each reader supplies a replica's address, driver options, pool size and connection hooks, but any replica may serve any reader.
   * A read that moves to the primary gets a read-only connection with the first reader's. So readers may differ from the writer,
   * but `attach()` refuses readers with different users, databases, roles, time zones or search paths, or a login that the primary
   * refuses. All instances then keep their own pools. It logs other differences, such as a timeout or a `typeCast` function.
   *
   * An empty list, the writer itself, or a reader with the primary's address means that there is no replica. The database closes
   * with the last instance. Default: not set, so Tidemark routes the reads of the one instance.
   */
  readonly readers?: readonly object[] | undefined
  /** The token store, as for `tidemark()`. Default: none. */
  readonly store?: TokenStore | ((query: never) => TokenStore)
  /** The database user for position queries, as for `tidemark()`. Default: each server's user. */
  readonly monitor?: MonitorOptions
  /** The system that decides which server is the primary, as for `tidemark()`. Default: Tidemark detects the primary. */
  readonly authority?: string | object | AuthorityFunction
  /** PostgreSQL only: lets a plain transaction begin on a replica. Default false. */
  readonly deferBegin?: boolean
  /** For tests: on PostgreSQL, a statement's first run waits for the catalog, so a replica can serve it. Default false. */
  readonly waitForCatalog?: boolean
  /** PostgreSQL only: the servers of each region that takes writes. Default: one region. */
  readonly regions?: Readonly<Record<string, object>>
}

export interface AnyEngine extends PublicTypes {
  readonly session: SqlSession<{ readonly pool: unknown; readonly transaction: unknown }> & CanarySession
  readonly address: Address
  readonly eventual: {
    readonly pool: unknown
    query(text: string, values?: readonly unknown[], options?: QueryOptions): Promise<unknown>
  }
  readonly status: Omit<NodeStatus, 'epoch' | 'applied' | 'behind'>
}

/**
 * The members that `Tidemark` has on both engines. For the driver's types, such as that of `db.pool`, call
 * `attach<Tidemark>()` with the type of `tidemark/postgres` or `tidemark/mysql`.
 */
export type AttachedDatabase = SqlTidemark<AnyEngine>
