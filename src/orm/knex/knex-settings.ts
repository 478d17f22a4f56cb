import { promisify } from 'node:util'
import { withFreshPassword } from '../attach/fresh-password.js'
import type { Connection, DriverOptions, OrmEngine, OrmSettings } from '../attach/orm-engine.js'
import { timerMs } from '../attach/timer-ms.js'
import type { KnexClient, TarnPool } from './internals.js'

/** The limits come from the pool and not from the configuration, so they include Knex's defaults. */
export async function knexSettings(client: KnexClient, pool: TarnPool, engine: OrmEngine): Promise<OrmSettings> {
  const { afterCreate, maxConnectionLifetimeMillis = 0 } = client.config.pool ?? {}
  const hasLifetime = Number.isFinite(maxConnectionLifetimeMillis) && maxConnectionLifetimeMillis > 0

  const setUp = async (connection: Connection) => {
    if (client.searchPath) await client.setSchemaSearchPath?.(connection)
    if (afterCreate) await promisify(afterCreate)(connection)
  }

  return {
    primary: await primaryOf(client, engine),
    replicas: [],
    limits: {
      max: pool.max,
      min: pool.min,
      acquireMs: timerMs(pool.acquireTimeoutMillis),
      loginMs: pool.createTimeoutMillis,
      idleMs: timerMs(pool.idleTimeoutMillis),
      lifetimeMs: hasLifetime ? maxConnectionLifetimeMillis : undefined,
    },
    setUp: client.searchPath || afterCreate ? setUp : undefined,
  }
}

/** As in Knex, a `connection` function is called again only when its `expirationChecker` says so. */
async function primaryOf(client: KnexClient, engine: OrmEngine): Promise<DriverOptions> {
  const provide = client.connectionConfigProvider?.bind(client)
  if (provide === undefined) return engine.withoutUrl(client.connectionSettings)

  let provided = await provide()
  const current = () => {
    const { expirationChecker: _, ...options } = engine.withoutUrl(provided)
    return options
  }
  // Knex reads the database's name from there.
  client.connectionSettings ??= current()
  if (provided.expirationChecker === undefined) return current()

  return withFreshPassword('the connection function', async () => {
    if (provided.expirationChecker?.()) provided = await provide()
    return current()
  })
}
