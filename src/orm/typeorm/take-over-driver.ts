import type { Attachment } from '../attach/attachment.ts'
import type { ReadSettings } from '../attach/contract/member.ts'
import { type IgnoredHook, laterPatchesOf, SETS_UP, watchHooks } from '../attach/hooks/ignored-hooks.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import { earlierPatchesOf, handOverPool } from './hand-over-pool.ts'
import type { Driver, DriverAccess, OwnPool } from './internals.ts'

export interface Takeover {
  readonly driver: Driver
  readonly access: DriverAccess
  readonly attachment: Attachment
  readonly read: ReadSettings
}

/** A driver that creates Tidemark's pools, while its own are still untouched. */
interface Redirected extends Takeover {
  readonly ownPools: readonly OwnPool[]
  readonly ignored: readonly IgnoredHook[]
  undo(): void
}

/**
 * Makes the drivers connect through Tidemark, now if they are connected, and in each later `initialize()`. TypeORM's own `connect()`
 * and `disconnect()` still run, so forks and applications find the pools where they expect them. If one fails, all keep their pools.
 */
export async function takeOverDrivers(takeovers: readonly Takeover[]): Promise<void> {
  const redirected: Redirected[] = []
  try {
    for (const takeover of takeovers) {
      const each = redirect(takeover)
      redirected.push(each)
      if (each.ownPools.length > 0) await each.driver.connect()
    }
  } catch (error) {
    for (const { undo } of redirected) undo()
    await Promise.all(takeovers.map(({ attachment }) => attachment.close()))
    throw error
  }

  for (const each of redirected) handOver(each)
}

function redirect(takeover: Takeover): Redirected {
  const { driver, access, attachment } = takeover
  const ownPools = access.pools()
  const ownFields = Object.fromEntries(access.poolFields.map(name => [name, Reflect.get(driver, name)]))
  const ignored = [...ownPools.flatMap(earlierPatchesOf), ...access.ignoredHooks()]

  const undoRedirect = access.redirect(attachment)
  const undo = () => {
    undoRedirect()
    Object.assign(driver, ownFields)
  }
  return { ...takeover, ownPools, ignored, undo }
}

function handOver({ driver, attachment, read, ownPools, ignored }: Redirected): void {
  const endOwnPools = ownPools.map(handOverPool)

  // TypeORM calls only the first method, which checks out a connection.
  const laterPatches = ownPools.flatMap(({ pool, methods }) =>
    laterPatchesOf("TypeORM's pool", pool, methods.slice(0, 1), SETS_UP),
  )
  const checkHooks = watchHooks([...ignored, ...laterPatches], attachment)
  for (const method of ['obtainMasterConnection', 'obtainSlaveConnection'] as const) {
    wrapMethod(driver, method, async obtain => {
      checkHooks()
      return obtain()
    })
  }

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
