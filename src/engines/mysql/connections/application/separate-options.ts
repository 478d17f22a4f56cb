/** Combines the driver's options of two servers, for a pool that connects to a server of the other side. */
import type { PoolOptions } from 'mysql2'
import { withoutServerSuffix } from '../../../sql/connections/separate-pools.ts'

/** These lead to one server. */
const OF_SERVER = ['host', 'port', 'socketPath', 'stream', 'ssl', 'database'] as const

type Login = Pick<PoolOptions, 'user' | 'password' | 'authPlugins'>

/** The same user keeps the server's own password, which may be a token for that host alone. */
export function loginOf(server: PoolOptions, pool: PoolOptions): Login {
  const user = withoutServerSuffix(pool.user)
  const { password, authPlugins, ...own } = user === withoutServerSuffix(server.user) ? server : { ...pool, user }
  return { user: own.user, password, authPlugins } as Login
}

/** The options of `pool`, for the address of `server`. Its connections close when they are idle, unless it has no size. */
export function separateOptions(server: PoolOptions, pool: PoolOptions): PoolOptions {
  const address = Object.fromEntries(OF_SERVER.map(name => [name, server[name]]))
  const { connectionLimit = 10, maxIdle = connectionLimit } = pool
  const idle = connectionLimit > 0 && { maxIdle: Math.min(maxIdle, connectionLimit - 1) }

  const entries = Object.entries({ ...pool, ...address, ...loginOf(server, pool), ...idle })
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
}
