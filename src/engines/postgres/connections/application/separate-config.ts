/** Combines the driver's options of two servers, for a pool that connects to a server of the other side. */
import type pg from 'pg'
import { withoutServerSuffix } from '../../../sql/connections/separate-pools.ts'
import { withUser } from '../../driver/config/client-config.ts'
import type { Driver } from '../../driver/driver.ts'

/** These lead to one server. A pooler may know the database by another name. */
const OF_SERVER = ['host', 'port', 'ssl', 'sslnegotiation', 'stream', 'database']

/** Replaces the connection string by its parts. */
function inParts(config: pg.PoolConfig, driver: Driver): pg.PoolConfig {
  // The application's `stream` function may open a socket.
  const { stream: _, ...others } = config
  return withUser(new driver.Client(others), config, driver)
}

/** The same user keeps the server's own password, which may be a token for that host alone. */
function loginOf(server: pg.PoolConfig, pool: pg.PoolConfig): Pick<pg.PoolConfig, 'user' | 'password'> {
  const user = withoutServerSuffix(pool.user)
  return user === withoutServerSuffix(server.user)
    ? { user: server.user, password: server.password }
    : { user, password: pool.password }
}

export interface SeparateConfig {
  readonly config: pg.PoolConfig
  /** Whether the server's ordinary connections have the same user. */
  readonly sharesUser: boolean
}

/** The options of `pool`, for the address of `server`. */
export function separateConfig(server: pg.PoolConfig, pool: pg.PoolConfig, driver: Driver): SeparateConfig {
  const [ofServer, ofPool] = [inParts(server, driver), inParts(pool, driver)]
  const address = Object.fromEntries(OF_SERVER.map(name => [name, Reflect.get(ofServer, name)]))
  const login = loginOf(ofServer, ofPool)
  return { config: { ...ofPool, ...address, ...login, min: 0 }, sharesUser: login.user === ofServer.user }
}

/** What a server's pool must change in its options to act as `pool` does, after a promotion or a demotion. */
export function adoptedLogin(server: pg.PoolConfig, pool: pg.PoolConfig, driver: Driver): pg.PoolConfig {
  const [ofServer, ofPool] = [inParts(server, driver), inParts(pool, driver)]
  const { host, port, database, ssl } = ofServer
  const { options, types } = ofPool
  const fromUrl = Object.entries(ofServer).filter(([name]) => !(name in server))

  return {
    ...Object.fromEntries(fromUrl),
    host,
    port,
    database,
    ssl,
    connectionString: undefined,
    ...loginOf(ofServer, ofPool),
    options,
    types,
  }
}
