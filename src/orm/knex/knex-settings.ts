import { promisify } from 'node:util'
import type { Connection, DriverOptions, OrmEngine, OrmSettings } from '../attach/contract/orm-engine.ts'
import { withCurrentLogin } from '../attach/settings/current-login.ts'
import { timerMs } from '../attach/settings/timer-ms.ts'
import type { KnexClient, KnexConfig, TarnPool } from './internals.ts'
import { lucidsOptions } from './lucid.ts'
import { emitCreated, setUpListenersOf } from './pool-events.ts'

/** The limits come from the pool and not from the configuration, so they include Knex's defaults. */
export async function knexSettings(
  client: KnexClient,
  config: KnexConfig,
  pool: TarnPool,
  engine: OrmEngine,
): Promise<OrmSettings> {
  const { afterCreate, maxConnectionLifetimeMillis = 0 } = config.pool ?? {}
  const hasLifetime = Number.isFinite(maxConnectionLifetimeMillis) && maxConnectionLifetimeMillis > 0
  const hasProvider = Boolean(client.connectionConfigProvider)
  const hasSearchPath = Boolean(client.searchPath) && client.setSchemaSearchPath !== undefined

  const setUp = async (connection: Connection) => {
    if (client.searchPath) await client.setSchemaSearchPath?.(connection)
    if (afterCreate) await promisify(afterCreate)(connection)
    // These settings may outlive `pool`, if Knex is initialized again.
    await emitCreated(client, client.pool ?? pool, connection)
  }
  const configuredHooks = [client.searchPath, afterCreate].filter(Boolean)

  return {
    primary: await withCurrentLogin('the connection function', hasProvider, () => currentOptions(client, engine)),
    replicas: [],
    session: hasSearchPath ? { 'search path': [client.searchPath].flat().join(', ') } : {},
    limits: {
      max: pool.max,
      min: pool.min,
      acquireMs: timerMs(pool.acquireTimeoutMillis),
      loginMs: pool.createTimeoutMillis,
      idleMs: timerMs(pool.idleTimeoutMillis),
      lifetimeMs: hasLifetime ? maxConnectionLifetimeMillis : undefined,
    },
    setUp,
    setUpHooks() {
      const { pool } = client
      return pool?.emitter.listenerCount('createSuccess') ? configuredHooks.concat(setUpListenersOf(pool)) : configuredHooks
    },
  }
}

/**
 * What Knex would give its driver for a new connection. It calls a `connection` function again only when the last result's
 * `expirationChecker` says so, and keeps both on the client. So this continues from Knex's own state.
 */
async function currentOptions(client: KnexClient, engine: OrmEngine): Promise<DriverOptions> {
  if (client.connectionConfigProvider && client.connectionConfigExpirationChecker?.()) {
    const provided = await client.connectionConfigProvider()
    const { expirationChecker = null, ...others } = provided
    client.connectionConfigExpirationChecker = expirationChecker
    // The password may be hidden from an ordinary copy.
    client.connectionSettings = { ...others, password: provided.password }
  }
  return engine.withoutUrl((await lucidsOptions(client)) ?? client.connectionSettings)
}
