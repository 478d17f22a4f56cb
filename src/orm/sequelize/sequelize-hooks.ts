import { copyInstance } from '../../core/support/copy-instance.js'
import { CLOSED_BY_TIDEMARK, type IgnoredHook, PATCH_LATER, patchesOf } from '../attach/ignored-hooks.js'
import { isDefinedIn, ownersOf } from '../attach/original-methods.js'
import { type Pool, primaryPoolOf, type Sequelize } from './internals.js'

export const POOL_METHODS = ['acquire', 'release', 'destroy']

/** The hooks that only Sequelize's own `pools` call. Call it before those are replaced. */
export function ignoredHooksOf(sequelize: Sequelize, pools: readonly Pool[]): IgnoredHook[] {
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
    ...pools.flatMap(pool => patchesOf("Sequelize's pool", copyInstance(pool, {}), isOriginal)(POOL_METHODS, PATCH_LATER)),
    ...ofManager(['_connect'], 'Set up connections in the hook afterConnect'),
    ...ofManager(['validate', '_validate', 'disconnect', '_disconnect'], CLOSED_BY_TIDEMARK),
    ...disconnectHooks,
  ]
}
