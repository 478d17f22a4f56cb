/** The configuration of Tidemark for PostgreSQL: its options, their checks, and the list of its nodes. */

import type pg from 'pg'
import { DATABASE_DEFAULTS, DATABASE_OPTIONS, type DatabaseConfig } from '../../core/database/database-config.js'
import type { NodeSpec } from '../../core/execution/engine.js'
import type { TokenStore } from '../../core/session/token-store.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { ANYTHING, FLAG, having, NAME, object, oneOf } from '../../core/support/kinds.js'
import { checkOptions, type Kind, type Kinds } from '../../core/support/options.js'
import { copyOf, destinationOf } from './driver/client-config.js'
import { type Driver, requireDriver } from './driver/driver.js'
import { POOL_CONFIG, serversIn, specsOf, toOptions } from './node-specs.js'
import { refusePoolOptions } from './pool-options.js'
import type { PostgresTokenStoreFactory } from './tables/postgres-token-store.js'
import type { WritesWithoutSession } from './writes-without-session.js'

/** One server, or one address that leads to several. */
export interface NodeOptions {
  /**
   * A connection string, as `pg` takes it. Give exactly one of `url`, `config` and `pool`. Several URLs in one string,
   * or several hosts in one URL (`host1,host2`), give one node each.
   */
  readonly url?: string | undefined
  /** The options of `new pg.Pool()`. Tidemark makes the pool and closes it. */
  readonly config?: pg.PoolConfig
  /**
   * A pool of the application. Tidemark uses it and never closes it. It must have enough connections for the
   * application and for Tidemark.
   */
  readonly pool?: pg.Pool
  /** The node's unique name in outcomes, events and messages. Default: `host:port`. */
  readonly name?: string
  /** Where the server is. Processes of the same `region` prefer it. Default none. */
  readonly region?: string
  /** How many reads the node gets, compared with equal nodes: with 2 about twice as many as with 1. Default 1. */
  readonly weight?: number
  /**
   * Whether the address leads to several servers, such as a load balancer or a reader endpoint. Each read then checks
   * which server it has reached. A pooler in front of one server does not need this option. Default false.
   */
  readonly balanced?: boolean
}

/** For options that may hold a password. An error message then gives the type of a wrong value, never the value. */
const unquoted = (kind: Kind): Kind => ({ ...kind, found: value => `of type ${typeof value}` })

export type NodeAddress = string | pg.Pool | NodeOptions

/**
 * A list of nodes, or one string with their URLs, separated by commas, spaces or line breaks. An empty string and
 * `undefined` stand for no node, so an environment variable can be passed as it is.
 */
export type NodeAddresses = readonly (NodeAddress | undefined)[] | string | undefined

/** The database user that asks the servers for their positions: see {@link TidemarkConfig.monitor}. */
export interface MonitorOptions {
  /** The name of the database user. */
  readonly user: string
  /** A function is called for each new connection. Default: the driver looks it up (`PGPASSWORD`, `.pgpass`). */
  readonly password?: string | (() => string | Promise<string>) | undefined
}

/** The system that chooses the primary: see {@link TidemarkConfig.authority}. */
export type AuthorityOption = string | readonly string[] | pg.ClientConfig | AuthorityFunction

/**
 * A function of the application that tells Tidemark which node is the primary. Resolves to the name of the node, or
 * to `undefined` while the primary is not known. `signal` aborts after `pollTimeoutMs`.
 */
export type AuthorityFunction = (signal: AbortSignal) => Promise<string | undefined>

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

export interface TidemarkConfig extends DatabaseConfig {
  /**
   * The primary's address, if you know it. It says which cluster this is: servers of other clusters are not used.
   * Tidemark finds out each server's role in any case, and follows failovers.
   */
  readonly primary?: NodeAddress
  /** The servers that follow the primary. Default none. */
  readonly replicas?: NodeAddresses
  /** Nodes of unknown role. */
  readonly nodes?: NodeAddresses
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
   * - the `http://` URLs of Patroni's REST API, of every member;
   * - a function that resolves to the name of the node, or to `undefined` when there is no answer.
   *
   * With `regions`, give each region its own `authority` there. Default: Tidemark chooses by the servers' answers.
   */
  readonly authority?: AuthorityOption
  /**
   * The database user for Tidemark's own questions: which position has a server reached, and which writes has a
   * failover preserved? These questions need rights (`npx tidemark grants`). With this option the application's user
   * needs them only for replicas behind a pooler. If he lacks them, monotonic reads go to the primary more often.
   * Default: the user of each node.
   */
  readonly monitor?: MonitorOptions
  /**
   * `tables`: after a write, only reads of the tables that it may have changed need a server with that write.
   * Tidemark finds these tables by the statement and the catalog. In doubt, all reads of the session need such a
   * server. Default: all reads need it, unless the write is sent with the option `scope`.
   */
  readonly scopes?: 'tables'
  /**
   * What happens when `db.pool` gets a write outside of any session. No token covers such a write. `db.background` says
   * that this is meant. With `guarantee: 'latest'` nothing happens. Default `warn`.
   *
   * - `warn`: once the process has opened a session, one line in the log for each place in the code.
   * - `error`: the write rejects with `NoSessionError`, and is not sent. For tests.
   * - `allow`: nothing.
   */
  readonly writesWithoutSession?: WritesWithoutSession
  /**
   * Tidemark looks up a table or a function when a statement first names it, and the primary serves meanwhile. With
   * this option the statement waits, so even its first run can use a replica. For tests that assert where a read runs.
   * Default false.
   */
  readonly waitForCatalog?: boolean
  /**
   * The token store: it remembers the position of each user, so that the user sees the same writes on all devices.
   * Default: none. Then a session with a `user` but without a token reads from the primary first.
   */
  readonly store?: TokenStore | PostgresTokenStoreFactory
  /** Options of `new pg.Pool()` for all pools that Tidemark makes. */
  readonly pool?: pg.PoolConfig
  /** How long to wait for a connection, in milliseconds. Default 5 000. */
  readonly connectTimeoutMs?: number
}

const MONITOR_OPTIONS: Kinds<MonitorOptions> = {
  user: NAME,
  password: unquoted({ expected: 'a string or a function', fits: value => ['string', 'function'].includes(typeof value) }),
}

const TOKEN_STORE = having('a token store', 'raise', 'get')
const NODES: Kind = { expected: 'a list of nodes', fits: value => Array.isArray(value) || typeof value === 'string' }

const OPTIONS: Kinds<TidemarkConfig> = {
  primary: ANYTHING,
  replicas: NODES,
  nodes: NODES,
  regions: unquoted(object('an object with the servers of each region')),
  authority: ANYTHING,
  monitor: unquoted(object('an object with a user')),
  scopes: oneOf('tables'),
  writesWithoutSession: oneOf('warn', 'error', 'allow'),
  waitForCatalog: FLAG,
  store: {
    expected: 'a token store, or a function that makes one',
    fits: value => typeof value === 'function' || TOKEN_STORE.fits(value),
  },
  pool: POOL_CONFIG,
  connectTimeoutMs: DATABASE_OPTIONS.pollTimeoutMs,
  ...DATABASE_OPTIONS,
}

/** A node of the configuration: how to reach it, and what the router needs to know of it. */
export interface PostgresNodeSpec extends NodeSpec {
  readonly id: string
  readonly region: string | undefined
  readonly weight: number
  readonly balanced: boolean
  readonly declaredPrimary: boolean
  /** Whether the option `primary` names this node, alone or in a list of hosts. */
  readonly definesCluster: boolean
  /** The driver's options for connections to this node. */
  readonly clientConfig: pg.PoolConfig
  /**
   * The driver's options for one connection as the user of the option `monitor`. `undefined`: the option is not set.
   * Each use reads the certificates that the URL names, as the driver does for each connection.
   */
  readonly monitorConfig: pg.PoolConfig | undefined
  /** Whether the option `monitor` is set. */
  readonly hasMonitorUser: boolean
  /** The application's own pool, if it gave one. */
  readonly pool: pg.Pool | undefined
}

export const DEFAULTS = Object.freeze({ ...DATABASE_DEFAULTS, connectTimeoutMs: 5_000 })

export const UNDEFINED_PRIMARY = 'the option primary is undefined; check that the variable which should hold its URL is set'

/** Whether `primary` is given without a value, as by an environment variable that is not set. */
export function hasUndefinedPrimary(config: TidemarkConfig): boolean {
  return 'primary' in config && config.primary === undefined && config.regions === undefined
}

/** Checks a configuration and lists its nodes, the declared primary first. Throws {@link ConfigurationError}. */
export function nodeSpecs(config: TidemarkConfig, driver: Driver = requireDriver()): PostgresNodeSpec[] {
  refusePoolOptions(config)
  checkOptions('tidemark()', config, OPTIONS)
  if (config.monitor !== undefined) checkOptions('monitor', config.monitor, MONITOR_OPTIONS, 'user')
  if (config.regions !== undefined) {
    const own = nodeSpecs(configOfRegion(config, config.region), driver)
    refuseSharedServers(config, driver)
    return own
  }
  const specs = specsOf(config, clientConfigOf({}, config), driver)
  if (specs.length === 0) {
    if (hasUndefinedPrimary(config)) throw new ConfigurationError(`no node is configured: ${UNDEFINED_PRIMARY}`)
    throw new ConfigurationError(
      "no node is configured; give { primary: 'postgres://…', replicas: ['postgres://…'] }, or { nodes: […] } and Tidemark finds out the roles",
    )
  }
  return specs
}

/** Returns the configuration of one region, as if there were no other regions. Throws {@link ConfigurationError}. */
export function configOfRegion({ regions = {}, ...config }: TidemarkConfig, region: string | undefined): TidemarkConfig {
  const names = Object.keys(regions)
  const own = region === undefined ? undefined : regions[region]
  if (region === undefined || own === undefined) {
    const expected = names.map(name => `'${name}'`).join(', ')
    throw new ConfigurationError(
      `region must name the region of this process, one of ${expected}; it is ${JSON.stringify(region)}`,
    )
  }
  for (const option of ['primary', 'replicas', 'nodes', 'authority'] as const) {
    if (config[option] === undefined) continue
    throw new ConfigurationError(`${option} belongs to one region; give it in regions.${region}, not beside regions`)
  }
  checkOptions(`regions.${region}`, own, {
    primary: ANYTHING,
    replicas: NODES,
    nodes: NODES,
    authority: ANYTHING,
    monitor: ANYTHING,
  })
  const inRegion = (options: NodeOptions): NodeOptions => ({ ...options, region })
  const { primary, replicas, nodes } = own
  return {
    ...config,
    ...own,
    region,
    ...(primary !== undefined && { primary: inRegion(toOptions(primary)) }),
    replicas: serversIn(replicas).map(inRegion),
    nodes: serversIn(nodes).map(inRegion),
  }
}

/**
 * Throws {@link ConfigurationError} when two regions list the same server. Such a configuration, made by copying a
 * region with its addresses, would make reads miss writes.
 */
function refuseSharedServers(config: TidemarkConfig, driver: Driver): void {
  const regionOf = new Map<string, string>()
  for (const region of Object.keys(config.regions ?? {})) {
    for (const { clientConfig } of nodeSpecs(configOfRegion(config, region), driver)) {
      const destination = destinationOf(clientConfig, driver)
      const address = `${destination.address}/${destination.database}`
      const other = regionOf.get(address)
      if (other !== undefined && other !== region) {
        throw new ConfigurationError(
          `regions.${other} and regions.${region} both have the server ${address}; each region has servers of its own`,
        )
      }
      regionOf.set(address, region)
    }
  }
}

/**
 * Checks the address of a node that the application adds while it runs, and returns the settings for it. Throws
 * {@link ConfigurationError}.
 */
export function joiningSpec(address: NodeAddress, config: TidemarkConfig, driver: Driver = requireDriver()): PostgresNodeSpec {
  const { monitor } = config
  const specs = specsOf({ nodes: [address], ...(monitor && { monitor }) }, clientConfigOf({}, config), driver)
  if (specs.length !== 1) throw new ConfigurationError(`addNode() takes the address of one server, not of ${specs.length}`)
  return specs[0]!
}

/** The driver's options for a connection that Tidemark opens: its defaults, then the option `pool`, then `own`. */
export function clientConfigOf(own: pg.PoolConfig, config: TidemarkConfig): pg.PoolConfig {
  return {
    connectionTimeoutMillis: config.connectTimeoutMs ?? DEFAULTS.connectTimeoutMs,
    // Only a fallback, so that `PGAPPNAME` counts.
    fallback_application_name: 'tidemark',
    keepAlive: true,
    ...copyOf(config.pool),
    ...copyOf(own),
  }
}
