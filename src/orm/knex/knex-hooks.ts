import { copyInstance } from '../../core/support/copy-instance.ts'
import { CLOSED_BY_TIDEMARK, type IgnoredHook, PATCH_LATER, patchesOf, SETS_UP } from '../attach/hooks/ignored-hooks.ts'
import { isDefinedIn, ownersOf } from '../attach/hooks/original-methods.ts'
import type { KnexClient, TarnPool } from './internals.ts'

/** `pool-events.ts` emits tarn's other events. */
const MISSING_EVENTS = ['createFail', 'destroyRequest', 'destroySuccess', 'destroyFail', 'startReaping', 'stopReaping']
const USE_AFTER_CREATE = 'Set up connections in pool.afterCreate'

/** The patches that only Knex's own pool calls. Call it before the pool is redirected. */
export function ignoredPatchesOf(client: KnexClient, pool: TarnPool): IgnoredHook[] {
  // An application's subclass of a dialect inherits its `driverName`.
  const classes = [
    ...ownersOf(client, 'driverName'),
    ...ownersOf(client, 'getPoolSettings').slice(-1),
    ...ownersOf(pool, 'check'),
  ]
  const isOriginal = (method: unknown) => isDefinedIn(classes, method)
  const ofClient = patchesOf("Knex's client", client, isOriginal)
  const ofPool = patchesOf("Knex's pool", pool, isOriginal)
  const ofEarlierPool = patchesOf("Knex's pool", copyInstance(pool, {}), isOriginal)

  // Lucid replaces the method only to connect with `getRuntimeConnectionSettings`.
  const connecting = client.getRuntimeConnectionSettings ? [] : ['acquireRawConnection', '_acquireOnlyConnection']

  return [
    ...ofEarlierPool(['acquire'], PATCH_LATER, SETS_UP),
    ...ofEarlierPool(['release'], PATCH_LATER),
    ...ofClient(connecting, USE_AFTER_CREATE, SETS_UP),
    ...ofClient(client.searchPath ? [] : ['setSchemaSearchPath'], USE_AFTER_CREATE, SETS_UP),
    ...ofPool(['creator'], USE_AFTER_CREATE, SETS_UP),
    ...ofClient(['validateConnection', 'destroyRawConnection'], CLOSED_BY_TIDEMARK),
    ...ofPool(['validate', 'destroyer'], CLOSED_BY_TIDEMARK),
  ]
}

/** The listeners that only Knex's own pool calls. */
export function ignoredListenersOf(pool: TarnPool): IgnoredHook[] {
  return MISSING_EVENTS.map(event => ({
    name: `a listener of ${event} on Knex's pool`,
    advice: "If it only counts, use Tidemark's metrics",
    isUsed: () => pool.emitter.listenerCount(event) > 0,
  }))
}
