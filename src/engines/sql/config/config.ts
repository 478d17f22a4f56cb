/** The configuration that all SQL engines share: its options and their checks. */
import type { ConnectLimit } from '../../../core/cluster/connect-deadlines.ts'
import { ANYTHING, having, NAME, object, oneOf } from '../../../core/support/kinds.ts'
import type { Kind, Kinds } from '../../../core/support/options.ts'
import { DATABASE_DEFAULTS, DATABASE_OPTIONS, type DatabaseConfig } from '../../../database/database-config.ts'
import type { WritesWithoutSession } from '../sessions/writes-without-session.ts'

/** One server, or one address that leads to several. */
export interface SqlNodeOptions<PoolConfig, Pool> {
  /**
   * A connection string for the driver. Set exactly one of `url`, `config` and `pool`. Several URLs in one string, or
   * several hosts in one URL (`host1,host2`), count as separate servers.
   */
  readonly url?: string | undefined
  /** The options for the driver's pool, which Tidemark creates and closes. */
  readonly config?: PoolConfig
  /**
   * Your own pool, which Tidemark uses but never closes. It needs enough connections for both the application and Tidemark, and
   * the same `types` as the other servers.
   */
  readonly pool?: Pool
  /** The server's unique name in outcomes, events and messages. Default: `host:port`. */
  readonly name?: string
  /** The region that the server is in. Processes with the same `region` prefer it. Default none. */
  readonly region?: string
  /**
   * The server's share of concurrent reads, relative to otherwise equal replicas: a weight of 2 gets about twice as many as 1.
   * With one read at a time, the heaviest gets them all. Default 1.
   */
  readonly weight?: number
  /**
   * Set this if the address leads to several servers, as a load balancer or a reader endpoint does. Each read then checks
   * which server it has reached. A pooler in front of a single server does not need it. Default false.
   */
  readonly balanced?: boolean
}

/** The `monitor` option: the database user for position queries. */
export interface MonitorOptions {
  /** The name of the database user. */
  readonly user: string
  /**
   * The password, or a function that is called for each new connection. Default: none; on PostgreSQL, `PGPASSWORD` or
   * `.pgpass`.
   */
  readonly password?: string | (() => string | Promise<string>) | undefined
}

/**
 * Resolves to the name of the server that is the primary, or to `undefined` while that is unknown. `signal` aborts after at
 * most five times `pollTimeoutMs`. If a call takes longer than `pollTimeoutMs`, Tidemark starts another one and uses the
 * first result.
 */
export type AuthorityFunction = (signal: AbortSignal) => Promise<string | undefined>

/** `NodeAddress`: a URL, a pool, or {@link SqlNodeOptions}. */
export interface SqlConfig<NodeAddress> extends DatabaseConfig {
  /**
   * The primary's address, if you know it. It identifies the cluster, so servers of other clusters are not used. Tidemark
   * still detects each server's role, and follows failovers.
   */
  readonly primary?: NodeAddress | undefined
  /** The replicas' addresses. Default none. */
  readonly replicas?: readonly (NodeAddress | undefined)[] | string | undefined
  /** The addresses of servers whose roles you do not know. Tidemark detects which is the primary. */
  readonly nodes?: readonly (NodeAddress | undefined)[] | string | undefined
  /**
   * With `tables`, a write holds back only reads of the tables that it may have changed, which Tidemark determines from the
   * statement and the catalog. If it cannot be sure, all of the session's reads need the write. Default: every read needs
   * every write, unless the write has a `scope`.
   */
  readonly scopes?: 'tables'
  /**
   * What happens when `db.pool` receives a write outside of a session, which no token covers. Use `db.background` for writes
   * where that is intended. The option has no effect with `latest` or `commit-wait`. Default `warn`.
   *
   * - `warn`: log one warning per call site, once the process has opened a session. A statement is traced only 20 times.
   * - `error`: reject with `NoSessionError` without sending the write. Use this in tests.
   * - `allow`: send the write silently.
   */
  readonly writesWithoutSession?: WritesWithoutSession
  /**
   * How long to wait for a connection, in milliseconds. Unless you set it, a read keeps waiting while the replica's queue is
   * advancing. Default: no limit for the primary, as in the driver's pool, and 5 000 for other servers.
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
export const NODES: Kind = { expected: 'a list of servers', fits: value => Array.isArray(value) || typeof value === 'string' }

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

export const UNDEFINED_PRIMARY = 'the option primary is undefined; check that the environment variable for its URL is set'

/** Whether `primary` is given without a value, as by an environment variable that is not set. */
export function hasUndefinedPrimary(config: SqlConfig<unknown>): boolean {
  return 'primary' in config && config.primary === undefined
}
