/** The configuration of Tidemark for PostgreSQL. */
import type pg from 'pg'
import type { TokenStore } from '../../core/session/token-store.js'
import { type AuthorityFunction, DEFAULTS, type MonitorOptions, type SqlConfig, type SqlNodeOptions } from '../sql/config.js'
import type { SqlNodeSpec } from '../sql/node-specs.js'
import type { PostgresTokenStoreFactory } from './tables/postgres-token-store.js'

export { type AuthorityFunction, DEFAULTS, type MonitorOptions }

/** One server, or one address that leads to several. */
export interface NodeOptions extends SqlNodeOptions<pg.PoolConfig, pg.Pool> {
  /**
   * For a server behind a pooler: the URL of the same server without the pooler. While that server is the primary, each active
   * process keeps one connection there, so that commit wait can stop waiting for a dead replica. A user, password, database or
   * TLS setting that the URL leaves out is taken from the server's other options. If the URL does not work, Tidemark logs a
   * warning and uses the pooler. Default: none.
   */
  readonly directUrl?: string | undefined
}

export type NodeAddress = string | pg.Pool | NodeOptions

/**
 * A list of nodes, or one string with their URLs, separated by commas, spaces or line breaks. An empty string and
 * `undefined` stand for no node, so an environment variable can be passed as it is.
 */
export type NodeAddresses = readonly (NodeAddress | undefined)[] | string | undefined

/** The system that chooses the primary: see {@link TidemarkConfig.authority}. */
export type AuthorityOption = string | readonly string[] | pg.ClientConfig | AuthorityFunction

/** The servers of one region: see {@link TidemarkConfig.regions}. */
export interface RegionOptions {
  /** The region's primary, if you know it. */
  readonly primary?: NodeAddress
  /** The servers that follow the region's primary. Default none. */
  readonly replicas?: NodeAddresses
  /** Nodes of unknown role. */
  readonly nodes?: NodeAddresses
  /** The system that chooses the primary of this region: see {@link TidemarkConfig.authority}. Default: Tidemark chooses. */
  readonly authority?: AuthorityOption
  /** The database user that asks this region's servers for their positions. Default: {@link TidemarkConfig.monitor}. */
  readonly monitor?: MonitorOptions
}

export interface TidemarkConfig extends SqlConfig<NodeAddress> {
  /**
   * For several regions that all take writes: the servers of each region, by the name of the region. Takes the place
   * of `primary`, `replicas` and `nodes`. The option `region` says in which region this process is. Default: one
   * region.
   */
  readonly regions?: Readonly<Record<string, RegionOptions>>
  /**
   * The system that chooses the primary in your installation. Tidemark then follows it and never chooses by itself.
   * One of:
   *
   * - a `postgres://` URL, or the driver's configuration, of an address that always leads to the primary;
   * - the `http://` URLs of Patroni's REST API. Tidemark learns the APIs of further members from these;
   * - a function that resolves to the name of the node, or to `undefined` when there is no answer.
   *
   * With `regions`, give each region its own `authority` there. Default: Tidemark chooses by the servers' answers.
   */
  readonly authority?: AuthorityOption
  /**
   * The database user for Tidemark's own queries: which position has a server reached, and which writes has a
   * failover preserved? They need privileges (`npx --no tidemark grants`). With this option the application's user
   * needs them only for replicas behind a pooler. If it lacks them, monotonic reads go to the primary more often.
   * Default: the user of each node.
   */
  readonly monitor?: MonitorOptions
  /**
   * Tidemark looks up a table or a function when a statement first names it, and the primary serves meanwhile. With
   * this option the statement waits, so even its first run can use a replica. For tests that assert where a read runs.
   * Default false.
   */
  readonly waitForCatalog?: boolean
  /**
   * Lets a plain READ COMMITTED transaction read from a replica, with the guarantee of a single read. It moves to the
   * primary when a statement needs that, which may change `now()`. In a request whose method may write, it applies only
   * with commit wait. With sessions, a transaction that writes what it has read may save a stale row: the log names its
   * route. Default false.
   */
  readonly deferBegin?: boolean
  /**
   * The token store: it remembers the position of each user, so that the user sees the same writes on all devices.
   * Without a store, a session with a `user` but without a token first asks the primary for its position. To add a
   * store to a running application, follow docs/operation/deployments.md#add-a-token-store. Default: none.
   */
  readonly store?: TokenStore | PostgresTokenStoreFactory
  /** Options of `new pg.Pool()` for all pools that Tidemark makes. */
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
