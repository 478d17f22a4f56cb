import type { Attachment } from '../attach/attachment.js'
import { laterPatchesOf, watchHooks } from '../attach/ignored-hooks.js'
import type { ReadSettings } from '../attach/lifecycle.js'
import { wrapMethod } from '../attach/wrap-method.js'
import { handOverPool, lostPatchesOf } from './hand-over-pool.js'
import type { Driver, DriverAccess } from './internals.js'

const describeLostPatch = (method: string) =>
  `the method ${method} of TypeORM's pool was replaced before attach(), and that replacement no longer runs. Call attach() before initialize()`

/**
 * Makes the driver connect through Tidemark, now if it is connected, and in each later `initialize()`. TypeORM's own `connect()`
 * and `disconnect()` still run, so forks and applications find the pools where they expect them.
 */
export async function takeOverDriver(driver: Driver, access: DriverAccess, attachment: Attachment, read: ReadSettings) {
  const ownPools = access.pools()
  const ownFields = Object.fromEntries(access.poolFields.map(name => [name, Reflect.get(driver, name)]))
  const ignored = access.ignoredHooks()
  const undoRedirect = access.redirect(attachment.db)

  try {
    if (ownPools.length > 0) await driver.connect()
  } catch (error) {
    undoRedirect()
    Object.assign(driver, ownFields)
    await attachment.close()
    throw error
  }

  for (const method of new Set(ownPools.flatMap(lostPatchesOf))) attachment.log.warn(describeLostPatch(method))
  const endOwnPools = ownPools.map(handOverPool)

  // TypeORM calls only the first method, which checks out a connection.
  const laterPatches = ownPools.flatMap(({ pool, methods }) => laterPatchesOf("TypeORM's pool", pool, methods.slice(0, 1)))
  const checkHooks = watchHooks([...ignored, ...laterPatches], attachment)
  wrapMethod(driver, 'createQueryRunner', create => {
    checkHooks()
    return create()
  })

  followConnection(driver, attachment, read, endOwnPools)
}

/** Opens and closes the database together with the driver. */
function followConnection(
  driver: Driver,
  attachment: Attachment,
  read: ReadSettings,
  endOwnPools: (() => Promise<void>)[],
): void {
  const reconnect = async (connect: () => Promise<void>) => {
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
  wrapMethod(driver, 'connect', connect => {
    connecting ??= reconnect(connect).finally(() => {
      connecting = undefined
    })
    return connecting
  })
  wrapMethod(driver, 'disconnect', async disconnect => {
    const ending = endOwnPools.splice(0).map(end => end())
    await attachment.closeAfter(Promise.all([disconnect(), ...ending]))
  })
}
