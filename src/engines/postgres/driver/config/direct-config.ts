import type pg from 'pg'
import type { Driver } from '../driver.ts'
import { withUser } from './client-config.ts'

const PARTS = /^[^/]*\/\/(?:([^:/?#]*)(?::([^/?#]*))?@)?[^/?#]*\/?([^?#]*)(?:\?([^#]*))?/

/**
 * Returns the driver's options for a server's `directUrl`. The host and port come from the URL alone. A user, password, database
 * or TLS setting that the URL leaves out comes from `server`, as do all other options.
 *
 * The driver cannot do this by itself: a URL without a password overrides even a password function.
 */
export function directConfigOf(directUrl: string, server: pg.PoolConfig, driver: Driver): pg.PoolConfig {
  const inherited = withUser(parsed(server, driver), server, driver)
  const withUrl = { ...inherited, connectionString: directUrl }
  const own = parsed(withUrl, driver)

  const [, user, password, database, query] = PARTS.exec(directUrl) ?? []
  const parameters = new URLSearchParams(query)
  const login = {
    user: user || parameters.get('user') ? own.user : inherited.user,
    password: password || parameters.get('password') ? own.password : inherited.password,
  }
  return { ...withUser(login, withUrl, driver), database: database === '' ? inherited.database : own.database }
}

/** Leaves out the application's `stream` function, which may open a socket. */
function parsed({ stream: _, ...settings }: pg.PoolConfig, driver: Driver): pg.Client {
  return new driver.Client(settings)
}
