import { setImmediate } from '../../core/support/timers.js'
import type { Attachment } from '../attach/attachment.js'
import type { ReadSettings } from '../attach/lifecycle.js'
import type { Driver, DriverAccess, OwnPool } from './internals.js'

/**
 * Makes the driver connect through Tidemark, now if it is connected, and in each later `initialize()`. TypeORM's own `connect()`
 * and `disconnect()` still run, so forks and applications find the pools where they expect them.
 */
export async function takeOverDriver(driver: Driver, access: DriverAccess, attachment: Attachment, read: ReadSettings) {
  const connect = driver.connect.bind(driver)
  const disconnect = driver.disconnect.bind(driver)
  const ownPools = access.pools()
  const ownFields = Object.fromEntries(access.poolFields.map(name => [name, Reflect.get(driver, name)]))
  const undoRedirect = access.redirect(attachment.db)

  try {
    if (ownPools.length > 0) await connect()
  } catch (error) {
    undoRedirect()
    Object.assign(driver, ownFields)
    await attachment.close()
    throw error
  }
  const endOwnPools = ownPools.map(endWhenUnused)

  const reconnect = async () => {
    try {
      await attachment.reopen(read, { isChanged: true })
      await connect()
    } catch (error) {
      // TypeORM does not call `disconnect()` after a failed `connect()`.
      await attachment.close()
      throw error
    }
  }

  // `isInitialized` stays false while TypeORM connects, so each request may call `initialize()`. If each call restarted the
  // database, steady traffic could keep it from ever opening.
  let connecting: Promise<void> | undefined
  driver.connect = () => {
    connecting ??= reconnect().finally(() => {
      connecting = undefined
    })
    return connecting
  }
  driver.disconnect = async () => {
    const ending = endOwnPools.splice(0).map(end => end())
    await attachment.closeAfter(Promise.all([disconnect(), ...ending]))
  }
}

/** Returns a function that ends the pool without waiting any longer. */
function endWhenUnused(pool: OwnPool): () => Promise<void> {
  let ended: Promise<void> | undefined
  const end = () => {
    ended ??= pool.end().catch(() => {})
    return ended
  }

  // A pool passes a released connection to the next caller after the event.
  const check = () => setImmediate(() => pool.mayEnd() && end())
  pool.onRelease(check)
  check()
  return end
}
