/** The configuration that all SQL engines share: its options and their checks. */
import type { ConnectLimit } from '../../core/cluster/connect-deadlines.js'
import { DATABASE_DEFAULTS, DATABASE_OPTIONS, type DatabaseConfig } from '../../core/database/database-config.js'
import { ANYTHING, having, NAME, object, oneOf } from '../../core/support/kinds.js'
import type { Kind, Kinds } from '../../core/support/options.js'
import type { WritesWithoutSession } from './writes-without-session.js'

/** One server, or one address that leads to several. */
export interface SqlNodeOptions<PoolConfig, Pool> {
  /**
   * A connection string, as the driver takes it. Give exactly one of `url`, `config` and `pool`. Several URLs in one string,
   * or several hosts in one URL (`host1,host2`), give one node each.
   */
  readonly url?: string | undefined
  /** The options of the driver's pool. Tidemark makes the pool and closes it. */
  readonly config?: PoolConfig
  /**
   * A pool of the application. Tidemark uses it and never closes it. It must have enough connections for the
   * application and for Tidemark.
   */
  readonly pool?: Pool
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

/** The database user that asks the servers for their positions: the option `monitor`. */
export interface MonitorOptions {
  /** The name of the database user. */
  readonly user: string
  /** A function is called for each new connection. Default: none; on PostgreSQL, `PGPASSWORD` or `.pgpass`. */
  readonly password?: string | (() => string | Promise<string>) | undefined
}

/**
 * A function of the application that tells Tidemark which node is the primary. Resolves to the name of the node, or
 * to `undefined` while the primary is not known. `signal` aborts after five times `pollTimeoutMs` at the latest.
 * A call that takes longer than `pollTimeoutMs` is repeated while it still runs, and the first answer counts.
 */
export type AuthorityFunction = (signal: AbortSignal) => Promise<string | undefined>

/** `NodeAddress`: a URL, a pool, or {@link SqlNodeOptions}. */
export interface SqlConfig<NodeAddress> extends DatabaseConfig {
  /**
   * The primary's address, if you know it. It says which cluster this is: servers of other clusters are not used.
   * Tidemark finds out each server's role in any case, and follows failovers.
   */
  readonly primary?: NodeAddress
  /** The servers that follow the primary. Default none. */
  readonly replicas?: readonly (NodeAddress | undefined)[] | string | undefined
  /** Nodes of unknown role. */
  readonly nodes?: readonly (NodeAddress | undefined)[] | string | undefined
  /**
   * `tables`: after a write, only reads of the tables that it may have changed need a server with that write.
   * Tidemark finds these tables by the statement and the catalog. In doubt, all reads of the session need such a
   * server. Default: all reads need it, unless the write is sent with the option `scope`.
   */
  readonly scopes?: 'tables'
  /**
   * What happens when `db.pool` gets a write outside of any session. No token covers such a write. `db.background` says
   * that this is meant. With the guarantee `latest` or `commit-wait`, nothing happens. Default `warn`.
   *
   * - `warn`: once the process has opened a session, one line in the log for each place in the code.
   * - `error`: the write rejects with `NoSessionError`, and is not sent. For tests.
   * - `allow`: nothing.
   */
  readonly writesWithoutSession?: WritesWithoutSession
  /**
   * How long to wait for a connection, in milliseconds. Default: no limit for the primary, as in the driver's pool, and
   * 5 000 for any other server. A read waits beyond that default while a replica's queue moves.
   */
  readonly connectTimeoutMs?: number
}

/** For options that may hold a password. An error message then gives the type of a wrong value, never the value. */
export const unquoted = (kind: Kind): Kind => ({ ...kind, found: value => `of type ${typeof value}` })

export const MONITOR_OPTIONS: Kinds<MonitorOptions> = {
  user: NAME,
  password: unquoted({ expected: 'a string or a function', fits: value => ['string', 'function'].includes(typeof value) }),
}

const TOKEN_STORE = having('a token store', 'raise', 'get')
export const NODES: Kind = { expected: 'a list of nodes', fits: value => Array.isArray(value) || typeof value === 'string' }

/** Also checks `monitor` and `store`, whose types and comments are each engine's own. */
export const SQL_OPTIONS: Kinds<SqlConfig<unknown> & { monitor: unknown; store: unknown }> = {
  primary: ANYTHING,
  replicas: NODES,
  nodes: NODES,
  monitor: unquoted(object('an object with a user')),
  scopes: oneOf('tables'),
  writesWithoutSession: oneOf('warn', 'error', 'allow'),
  store: {
    expected: 'a token store, or a function that makes one',
    fits: value => typeof value === 'function' || TOKEN_STORE.fits(value),
  },
  connectTimeoutMs: DATABASE_OPTIONS.pollTimeoutMs,
  ...DATABASE_OPTIONS,
}

export const DEFAULTS = Object.freeze({ ...DATABASE_DEFAULTS, connectTimeoutMs: 5_000 })

export function connectLimitOf({ connectTimeoutMs }: { readonly connectTimeoutMs?: number | undefined }): ConnectLimit {
  return { timeoutMs: connectTimeoutMs ?? DEFAULTS.connectTimeoutMs, isStrict: connectTimeoutMs !== undefined }
}

export const UNDEFINED_PRIMARY = 'the option primary is undefined; check that the variable which should hold its URL is set'

/** Whether `primary` is given without a value, as by an environment variable that is not set. */
export function hasUndefinedPrimary(config: SqlConfig<unknown>): boolean {
  return 'primary' in config && config.primary === undefined
}
