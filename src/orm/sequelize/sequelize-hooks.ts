import { copyInstance } from '../../core/support/copy-instance.ts'
import {
  CLOSED_BY_TIDEMARK,
  type IgnoredHook,
  laterPatchesOf,
  PATCH_LATER,
  patchesOf,
  SETS_UP,
} from '../attach/hooks/ignored-hooks.ts'
import { isDefinedIn, ownersOf } from '../attach/hooks/original-methods.ts'
import { type Pool, primaryPoolOf, type Sequelize } from './internals.ts'

const RETURNING_METHODS = ['release', 'destroy']

/** With `replication`, the methods of the outer pool call `connectionManager.pool`, which is no longer theirs after `attach()`. */
export function ownPoolsOf(pool: Pool & { readonly read?: Pool; readonly write?: Pool }): Pool[] {
  return pool.read && pool.write ? [pool.read, pool.write] : [pool]
}

/** Each pool that the application may have a reference to. */
export function allPoolsOf({ connectionManager: { pool } }: Sequelize): Pool[] {
  return [...new Set([pool, ...ownPoolsOf(pool)])]
}

/** The patches that are applied from now on to a pool that Sequelize no longer uses. */
export function laterHooksOf(pool: Pool): IgnoredHook[] {
  return [
    ...laterPatchesOf("Sequelize's pool", pool, ['acquire'], SETS_UP),
    ...laterPatchesOf("Sequelize's pool", pool, RETURNING_METHODS),
  ]
}

/** The hooks that only Sequelize's own pools call. Call it before those are replaced. */
export function ignoredHooksOf(sequelize: Sequelize): IgnoredHook[] {
  const manager = sequelize.connectionManager
  const classes = [...ownersOf(manager, 'constructor').slice(0, -1), primaryPoolOf(manager)]
  const isOriginal = (method: unknown) => isDefinedIn(classes, method)
  const ofManager = patchesOf("Sequelize's connectionManager", manager, isOriginal)

  const disconnectHooks = ['beforeDisconnect', 'afterDisconnect'].map(hook => ({
    name: `Sequelize's hook ${hook}`,
    advice: CLOSED_BY_TIDEMARK,
    isUsed: () => sequelize.hasHook(hook),
  }))

  return [
    ...allPoolsOf(sequelize).flatMap(pool => {
      const ofPool = patchesOf("Sequelize's pool", copyInstance(pool, {}), isOriginal)
      return [...ofPool(['acquire'], PATCH_LATER, SETS_UP), ...ofPool(RETURNING_METHODS, PATCH_LATER)]
    }),
    ...ofManager(['_connect'], 'Set up connections in the hook afterConnect', SETS_UP),
    ...ofManager(['validate', '_validate', 'disconnect', '_disconnect'], CLOSED_BY_TIDEMARK),
    ...disconnectHooks,
  ]
}
