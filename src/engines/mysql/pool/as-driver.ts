/** For libraries that take no pool, but the module `mysql2`. */
import type { Connection, ConnectionOptions, Pool, PoolOptions } from 'mysql2'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { RoutedPool } from './routed-pool.ts'
import { SETTINGS } from './settings.ts'

/** What TypeORM and Sequelize use of the module `mysql2`. */
export interface PoolAsDriver {
  /** Returns a pool whose `end` leaves the database open. */
  createPool(options?: PoolOptions): Pool
  /** Returns a checked-out connection. Its `end` releases it. */
  createConnection(options?: ConnectionOptions): Connection
}

/** Bits of the driver's `clientFlags`. A connection gets them at its login. */
export const FOUND_ROWS = 2
const MULTI_STATEMENTS = 0x1_0000

/**
 * Returns a replacement for the `mysql2` module whose pools and connections send their statements through `pool`. Pass it as
 * TypeORM's `driver` option or Sequelize's `dialectModule`.
 *
 * The library's options for values and rows, such as `typeCast` and `timezone`, still apply, but its address, login and
 * `charset` are ignored. If it requests `ssl`, `multipleStatements` or `-FOUND_ROWS` and the `pool` option of `tidemark()`
 * does not, its first connection fails with {@link ConfigurationError}.
 */
export function asDriver(pool: Pool): PoolAsDriver {
  const routed: unknown = pool
  if (!(routed instanceof RoutedPool))
    throw new ConfigurationError('asDriver() needs a pool from tidemark/mysql; expected db.pool')

  const forLibrary = (options: ConnectionOptions = {}) => {
    const own = routed.fork()
    const config = own.config.connectionConfig
    checkLogin(options, config)
    for (const name of SETTINGS) if (options[name] !== undefined) Object.assign(config, { [name]: options[name] })
    // mysql2 takes no name of a time zone, and uses UTC then.
    if (!/^(?:local|Z|[+-]\d\d:\d\d)$/.test(config.timezone!)) config.timezone = 'Z'
    return own
  }

  return {
    createPool: options => forLibrary(options) as unknown as Pool,
    createConnection(options) {
      const connection = forLibrary(options).lazyConnection()
      process.nextTick(() => connection.emit('connect'))
      return connection as unknown as Connection
    },
  }
}

function checkLogin({ flags = [], multipleStatements, ssl }: ConnectionOptions, config: ConnectionOptions): void {
  const given = (config as { clientFlags: number }).clientFlags
  const lacks = (option: string) =>
    new ConfigurationError(`the library needs connections with ${option}. Give tidemark() the option pool: { ${option} }`)
  if (String(flags).includes('-FOUND_ROWS') && given & FOUND_ROWS) throw lacks("flags: ['-FOUND_ROWS']")
  if (multipleStatements && !(given & MULTI_STATEMENTS)) throw lacks('multipleStatements: true')
  if (ssl && !config.ssl) throw lacks('ssl: { … }')
}
