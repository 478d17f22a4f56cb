/** The configuration of Tidemark for PostgreSQL. */
import type pg from 'pg'
import type { TokenStore } from '../../modes/sessions/store/token-store.ts'
import {
  type AuthorityFunction,
  DEFAULTS,
  type MonitorOptions,
  type SqlConfig,
  type SqlNodeOptions,
} from '../sql/config/config.ts'
import type { SqlNodeSpec } from '../sql/config/node-specs.ts'
import type { PostgresTokenStoreFactory } from './tables/postgres-token-store.ts'

export { type AuthorityFunction, DEFAULTS, type MonitorOptions }

/** One server, or one address that leads to several. */
export interface NodeOptions extends SqlNodeOptions<pg.PoolConfig, pg.Pool> {
  /**
   * For a server behind a pooler: the URL of the same server without the pooler. While that server is the primary, each active
   * process keeps one connection there, which makes checks for migrations cheaper, and lets commit wait stop waiting for a dead
   * replica. A user, password, database or TLS setting that the URL leaves out is taken from the server's other options. If the URL
   * does not work, Tidemark logs a warning and uses the pooler. Default: none.
   */
  readonly directUrl?: string | undefined
}

export type NodeAddress = string | pg.Pool | NodeOptions

/**
 * An array of servers, or one string of URLs separated by commas, spaces or line breaks, without comments. Empty strings and
 * `undefined` are ignored, so you can pass an environment variable directly.
 */
export type NodeAddresses = readonly (NodeAddress | undefined)[] | string | undefined

/** The system that chooses the primary: see {@link TidemarkConfig.authority}. */
export type AuthorityOption = string | readonly string[] | pg.ClientConfig | AuthorityFunction

/** The servers of one region: see {@link TidemarkConfig.regions}. */
export interface RegionOptions {
  /** The region's primary, if you know it. */
  readonly primary?: NodeAddress | undefined
  /** The servers that follow the region's primary. Default none. */
  readonly replicas?: NodeAddresses
  /** The addresses of servers whose roles you do not know. Tidemark detects which is the primary. */
  readonly nodes?: NodeAddresses
  /** The system that chooses the primary of this region: see {@link TidemarkConfig.authority}. Default: Tidemark chooses. */
  readonly authority?: AuthorityOption
  /** The database user for position queries in this region. Default: {@link TidemarkConfig.monitor}. */
  readonly monitor?: MonitorOptions
}

/** The options of `tidemark()`. Most applications need only the essential ones and `failoverWaitMs`. */
export interface TidemarkConfig extends SqlConfig<NodeAddress> {
  /**
   * The servers of each region, by region name, when several regions accept writes. It replaces `primary`, `replicas` and
   * `nodes`. Set `region` to the one that this process runs in. Default: one region.
   */
  readonly regions?: Readonly<Record<string, RegionOptions>>
  /**
   * The external system that decides which server is the primary. Tidemark follows it instead of detecting the primary
   * itself. Pass one of:
   *
   * - an address that always leads to the primary, as a `postgres://` URL or as the driver's configuration;
   * - the `http://` URLs of Patroni's REST API, from which Tidemark discovers the other members;
   * - a function that resolves to the server's name, or to `undefined` while that is unknown.
   *
   * With `regions`, set each region's own `authority` instead. Default: Tidemark detects the primary.
   */
  readonly authority?: AuthorityOption
  /**
   * The database user for Tidemark's internal queries, which read each server's position and the timeline history. It needs
   * the privileges that `npx --no tidemark grants` prints. The application's user then needs them only for replicas behind a
   * pooler, although without them monotonic reads go to the primary more often. Behind a pooler, the monitoring user also
   * reads the catalog and uses Tidemark's tables if it has permission. Default: each server's user.
   */
  readonly monitor?: MonitorOptions
  /**
   * Makes a statement's first run wait while Tidemark looks up its tables and functions, so that a replica can serve it.
   * Otherwise the primary serves it until the lookup is done. Use this in tests that assert where a read runs. Default
   * false.
   */
  readonly waitForCatalog?: boolean
  /**
   * Lets a plain READ COMMITTED transaction start on a replica, with the guarantee of a single read. It moves to the primary
   * when a statement requires that, which can change `now()`. In a request that may write, such as a POST, this applies only
   * with commit wait, or inside `withOptions({ guarantee: 'read-your-writes' })`. With sessions, a transaction that writes back
   * what it has read may save stale data, so Tidemark logs its route. Default false.
   */
  readonly deferBegin?: boolean
  /**
   * The token store, which remembers each user's position so that users see their writes on all devices. Without one, a
   * session that has a `user` but no token first queries the primary's position. To add a store to a running application,
   * follow docs/recipes/users.md#add-a-token-store. Default: none.
   */
  readonly store?: TokenStore | PostgresTokenStoreFactory
  /** The options of `new pg.Pool()` for all pools that Tidemark creates. */
  readonly pool?: pg.PoolConfig
}

/** A node of the configuration: how to reach it, and what the router needs to know of it. */
export interface PostgresNodeSpec extends SqlNodeSpec {
  /** The driver's options for connections to this node. */
  readonly clientConfig: pg.PoolConfig
  /**
   * The driver's options for one connection as the user of the option `monitor`. `undefined`: the option is not set.
   * Each use reads the certificates that the URL names, as the driver does for each connection.
   */
  readonly monitorConfig: pg.PoolConfig | undefined
  /** Computes the driver's options for one connection to the `directUrl`. `undefined`: the option is not set. */
  readonly directConfig?: (() => pg.PoolConfig) | undefined
  /** Whether the option `monitor` is set. */
  readonly hasMonitorUser: boolean
  /** The application's own pool, if it gave one. */
  readonly pool: pg.Pool | undefined
}
