/** Reads and copies the driver's options. The driver itself parses connection strings, so they mean what they mean to it. */

import type pg from 'pg'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { Destination } from '../../../sql/config/node-specs.ts'
import { unreadableUrl } from '../../split-urls.ts'
import type { Driver } from '../driver.ts'

/** Opens no connection, and reads no certificate. Throws {@link ConfigurationError} if the driver cannot parse the URL. */
export function destinationOf({ connectionString, host, port, user, database }: pg.ClientConfig, driver: Driver): Destination {
  try {
    const withoutFiles = connectionString?.replace(/(?<=[?&])ssl\w*=[^&]*/g, '')
    const client = new driver.Client({ connectionString: withoutFiles, host, port, user, database, ssl: true })
    const isIpv6 = /^[\da-f]*:[\da-f.:]*$/i.test(client.host)
    const address = `${isIpv6 ? `[${client.host}]` : client.host}:${client.port}`
    return { address, database: client.database, user: client.user }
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

/** Returns the driver's options for another database of the same server. */
export function inDatabase(database: string, config: pg.PoolConfig, driver: Driver): pg.PoolConfig {
  const { user, password } = new driver.Client(config)
  return { ...withUser({ user, password }, config, driver), database }
}
