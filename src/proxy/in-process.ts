/** `tidemark/proxy`: the proxy within the application's process, for any driver that takes a URL. */
import { randomBytes } from 'node:crypto'
import { inBackground } from '../core/context/in-background.ts'
import { ConfigurationError } from '../core/support/errors.ts'
import { FLAG, oneOf, TEXT, text } from '../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../core/support/options.ts'
import { DATABASE_OPTIONS, type DatabaseConfig } from '../database/database-config.ts'
import type { Observed } from '../database/observed.ts'
import { splitUrls } from '../engines/postgres/split-urls.ts'
import { unquoted } from '../engines/sql/config/config.ts'
import { destinationOf, withLibpqModes } from './login/destination.ts'
import { openProxy } from './open-proxy.ts'

/** Options of {@link startProxy}. */
export interface ProxyConfig extends Pick<DatabaseConfig, 'name' | 'commitWaitMs' | 'useReplicas' | 'logger'> {
  /**
   * The primary's URL. Without `sslmode` there is no TLS. `prefer` means `require`, `allow` means `verify-full`, and the other
   * modes are libpq's. `PGPASSWORD` is read, and `.pgpass` is not.
   */
  readonly primary: string | undefined
  /** The replicas' URLs, as an array or a comma-separated string. Empty and `undefined` entries are ignored. Default none. */
  readonly replicas?: readonly (string | undefined)[] | string | undefined
  /** As `replicas`, for addresses that lead to several replicas each, such as a reader endpoint. Default none. */
  readonly balanced?: readonly (string | undefined)[] | string | undefined
  /**
   * With `latest`, each read queries the primary's position. With `commit-wait`, writes wait for the replicas. Default
   * `latest`.
   */
  readonly guarantee?: 'latest' | 'commit-wait' | undefined
  /** The URLs of Patroni's REST API, or a URL that always leads to the primary. Default: Tidemark detects the primary. */
  readonly authority?: string
  /** Whether a table's first read waits until it can use a replica. For scripts and tests. Default false. */
  readonly waitForCatalog?: boolean
  /**
   * How long clients wait for the next primary, counted from the start of an outage. Later clients are refused at once.
   * Milliseconds. Default: each client waits five seconds.
   */
  readonly failoverWaitMs?: number | undefined
}

/** A proxy that runs in this process. Without clients, it does not keep the process alive. */
export interface LocalProxy {
  /** Use this instead of the primary's URL. It has the same user, database and session options, and contains a password. */
  readonly url: string
  /** For `prometheus()`, `openTelemetry()` and `dashboard()`. */
  readonly db: Observed
  /**
   * Disconnects each client once it is outside a transaction, or after ten seconds, and then closes all connections.
   * Idempotent.
   */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

const DRAIN_MS = 10_000
/** Options of a URL that say how to reach the server, and so do not hold for the way to the proxy. */
const OF_THE_WAY = /^(ssl\w*|uselibpqcompat|channel_binding|gssencmode|host|hostaddr|port|user|password|db|dbname)(=|$)/

const URLS = unquoted({
  expected: 'a URL or a list of URLs',
  fits: value => [value].flat().every(each => each === undefined || typeof each === 'string'),
})
const OPTIONS: Kinds<ProxyConfig> = {
  primary: unquoted({ ...TEXT, expected: 'a URL such as postgres://user:password@host/database' }),
  replicas: URLS,
  balanced: URLS,
  guarantee: oneOf('latest', 'commit-wait'),
  authority: unquoted(text('a URL')),
  waitForCatalog: FLAG,
  name: DATABASE_OPTIONS.name,
  useReplicas: DATABASE_OPTIONS.useReplicas,
  commitWaitMs: DATABASE_OPTIONS.commitWaitMs,
  failoverWaitMs: DATABASE_OPTIONS.failoverWaitMs,
  logger: DATABASE_OPTIONS.logger,
}

/**
 * Starts the proxy on a free port of 127.0.0.1, without needing `pg`. The proxy does not pool, so each client connection has
 * its own connection to the primary. Rejects with `ConfigurationError` if an option is invalid or no server responds.
 *
 * ```ts
 * import postgres from 'postgres'
 * import { startProxy } from 'tidemark/proxy'
 *
 * const proxy = await startProxy({ primary, replicas, guarantee: 'commit-wait' })
 * const sql = postgres(proxy.url)
 * ```
 */
export async function startProxy(config: ProxyConfig): Promise<LocalProxy> {
  checkOptions('startProxy()', config, OPTIONS, 'primary')
  const { primary, replicas, balanced, ...shared } = config
  const primaries = urlsIn(primary)
  const [first] = primaries
  if (first === undefined) throw new ConfigurationError("the primary's URL is empty; check the variable that should hold it")

  // A server may let this process in without a password. Other users of the machine must not borrow that.
  const { user, password = randomBytes(24).toString('base64url') } = destinationOf(first)
  const servers = { primary: primaries.join(' '), nodes: [...primaries, ...urlsIn(replicas)], balanced: urlsIn(balanced) }
  const users = new Map([[user, password]])
  const proxy = await inBackground(() => openProxy({ ...shared, ...servers, users, port: 0, isInProcess: true }))
  const options = (/\?(.*)/s.exec(first)?.[1] ?? '').split('&').filter(each => each !== '' && !OF_THE_WAY.test(each))
  // Without `sslmode`, the driver would follow PGSSLMODE, which is meant for the servers.
  const search = [...options, 'sslmode=disable'].join('&')
  const { href: url } = Object.assign(new URL(proxy.url), { password: encodeURIComponent(password), search })
  const close = () => proxy.close({ drainMs: DRAIN_MS })
  return { url, db: proxy.db, close, [Symbol.asyncDispose]: close }
}

function urlsIn(texts: ProxyConfig['replicas']): string[] {
  return [texts].flat().flatMap(each => splitUrls(each ?? '').map(withLibpqModes))
}
