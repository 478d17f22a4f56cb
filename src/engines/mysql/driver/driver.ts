/** Loads mysql2 when a database is opened, so that programs for other engines need not install it. */
import type * as mysql from 'mysql2'
import { ConfigurationError } from '../../../core/support/errors.js'
import { requirePeer } from '../../../core/support/require-peer.js'

export type Driver = Omit<typeof mysql, 'default'>

/** Rejects with `MissingPeerError` when mysql2 is not installed, and with {@link ConfigurationError} when it is too old. */
export function loadDriver(): Promise<Driver> {
  return import('mysql2').then(loaded => checkedDriver(loaded.default), requireDriver)
}

/** As {@link loadDriver}, without a promise. */
export function requireDriver(): Driver {
  let driver: Driver
  try {
    // A bundler finds this call. Node's own ES modules have no `require`.
    driver = require('mysql2')
  } catch {
    driver = requirePeer('mysql2', 'tidemark/mysql')
  }
  return checkedDriver(driver)
}

export function checkedDriver(driver: Driver): Driver {
  if (typeof driver.Connection?.prototype.reset === 'function') return driver
  throw new ConfigurationError(
    'the installed mysql2 is too old for tidemark/mysql: it has no connection.reset(), which keeps the users of a connection apart. Run: npm install mysql2@latest',
  )
}
