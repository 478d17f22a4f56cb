/** Reads and copies the driver's options. The driver itself parses connection strings, so they mean what they mean to it. */
import type pg from 'pg'
import { ConfigurationError } from '../../../core/support/errors.js'
import { unreadableUrl } from '../split-urls.js'
import type { Driver } from './driver.js'

/** Where the driver would connect, after it has applied the connection string, the `PG…` variables and its defaults. */
export interface Destination {
  /** `host:port`. The host may be the directory of a Unix socket. */
  readonly address: string
  readonly database: string | undefined
}

/** Opens no connection, and reads no certificate. Throws {@link ConfigurationError} if the driver cannot parse the URL. */
export function destinationOf({ connectionString, host, port, user, database }: pg.ClientConfig, driver: Driver): Destination {
  try {
    const withoutFiles = connectionString?.replace(/(?<=[?&])ssl\w*=[^&]*/g, '')
    const client = new driver.Client({ connectionString: withoutFiles, host, port, user, database, ssl: true })
    const isIpv6 = /^[\da-f]*:[\da-f.:]*$/i.test(client.host)
    return { address: `${isIpv6 ? `[${client.host}]` : client.host}:${client.port}`, database: client.database }
  } catch {
    // Without a cause: the parser's error may quote the URL.
    throw unreadableUrl()
  }
}

/** Copies the driver's options. A pool hides the password in its `options` from an ordinary copy. */
export function copyOf(config: pg.PoolConfig | undefined): pg.PoolConfig {
  return config?.password === undefined ? { ...config } : { ...config, password: config.password }
}

/**
 * Returns the driver's options with another database user. The driver prefers a connection string to all other options,
 * and a string cannot hold a function for the password. So the driver's reading of the string takes its place.
 */
export function withUser(
  { user, password }: Pick<pg.ClientConfig, 'user' | 'password'>,
  config: pg.PoolConfig,
  driver: Driver,
): pg.PoolConfig {
  // The application's `stream` function may open a socket.
  const { stream: _, ...settings } = config
  const { connectionParameters } = new driver.Client(settings) as { connectionParameters?: object }
  return { ...config, ...connectionParameters, connectionString: undefined, user, password }
}

interface ClientClass {
  readonly prototype?: { readonly query?: unknown; readonly getTransactionStatus?: unknown }
  readonly Query?: { readonly prototype: { readonly handleDataRow?: unknown } }
}

/**
 * Throws {@link ConfigurationError} for a class of clients that lacks what Tidemark relies on. `whose` completes the
 * message.
 *
 * - Tidemark writes messages of the protocol itself. With `pg-native`, such a statement is never answered.
 * - Without `getTransactionStatus`, Tidemark would not notice a transaction that a caller has left open. The next
 *   caller's write would be acknowledged, and never committed.
 */
export function checkDriver(Client: unknown, whose: string): void {
  const { prototype, Query } = (Client ?? {}) as ClientClass
  if (Query !== undefined && typeof Query.prototype.handleDataRow !== 'function') {
    throw new ConfigurationError(
      `${whose} uses pg-native, and Tidemark needs the JavaScript client of pg. Use pg.Pool in place of pg.native.Pool, and unset NODE_PG_FORCE_NATIVE`,
    )
  }
  if (prototype?.query !== undefined && typeof prototype.getTransactionStatus !== 'function') {
    throw new ConfigurationError(
      `${whose} uses a pg that is too old: its clients lack getTransactionStatus(), so acknowledged writes could be lost. Run: npm install pg@latest. "npm ls pg" shows older copies`,
    )
  }
}
