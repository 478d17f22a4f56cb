/** Loads mysql2 when a database is opened, so that programs for other engines need not install it. */
import type * as mysql from 'mysql2'
import { oldPeerError, requirePeer } from '../../../core/support/require-peer.ts'

export type Driver = Omit<typeof mysql, 'default'>

/** Rejects with `MissingPeerError` when mysql2 is not installed, and with `ConfigurationError` when it is too old. */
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

const OLDEST = '3.27'

/** The driver tells its version to each server. Its `package.json` would be missing in a bundle. */
export function checkedDriver(driver: Driver): Driver {
  const Config = Reflect.get(driver, 'ConnectionConfig')
  const version: string = (Config && new Config({}).connectAttributes?._client_version) ?? OLDEST
  // `reset()` keeps the users of a connection apart. The oldest drivers lack it, and tell no version.
  const canReset = typeof driver.Connection?.prototype.reset === 'function'
  if (canReset && version.localeCompare(OLDEST, 'en', { numeric: true }) >= 0) return driver
  throw oldPeerError('mysql2', OLDEST, 'tidemark/mysql')
}
