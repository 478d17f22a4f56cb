import type pg from 'pg'
import type { TidemarkConfig } from '../../../engines/postgres/config.ts'
import { TidemarkImpl } from '../../../engines/postgres/database.ts'
import { checkDriver } from '../../../engines/postgres/driver/check-driver.ts'
import { copyOf, destinationOf, withUser } from '../../../engines/postgres/driver/config/client-config.ts'
import { LOGIN_TIMEOUT_MS } from '../../../engines/postgres/driver/config/limit-logins.ts'
import type { Driver } from '../../../engines/postgres/driver/driver.ts'
import { checkoutOf } from '../../../engines/postgres/pool/client-checkouts.ts'
import { DEFER_CLIENT, DeferredClient, type DeferringPool } from '../../../engines/postgres/pool/deferred-client.ts'
import { IS_EMPTY } from '../../../engines/sql/connections/empty-set-up.ts'
import { awaitListeners } from '../../../engines/sql/connections/statement-watch.ts'
import type { AttachOptions } from '../contract/options.ts'
import type { AdapterDatabase, DriverOptions, OrmEngine, OrmSettings } from '../contract/orm-engine.ts'
import { mergedConfig, ownPoolOptions } from '../settings/merged-config.ts'
import { withLoginProviders } from './postgres-logins.ts'
import { withPromotableReplicas } from './postgres-promotion.ts'
import { settingsIn, settingsOn } from './postgres-settings.ts'

export function ormEngine(driver: Driver): OrmEngine {
  checkDriver(driver.Client, 'the ORM')
  const withLogins = withLoginProviders(driver)

  return {
    withoutUrl(options) {
      const config = copyOf(options)
      // The driver applies no default to a password function, which a copy of `db.pool.options` may have.
      if (!config.connectionString) return { ...config, password: config.password || process.env.PGPASSWORD }

      // A `stream` function may open a socket.
      const { stream: _, ...others } = config
      return { ...withUser(new driver.Client(others), config, driver) }
    },
    destinationOf: options => destinationOf(options, driver),
    poolOptions: (settings, options) => ownPoolOptions(settings, each => poolOptionsOf(each, options), options),
    settingsIn,
    settingsOn,
    create: (settings, options) => new TidemarkImpl(configOf(settings, options), withLogins) as unknown as AdapterDatabase,
    reopen: (db, settings, options) => (db as unknown as TidemarkImpl).reopen(configOf(settings, options), withLogins),
    checkOut: pool => (pool as pg.Pool).connect(),
    defer: pool => (pool as DeferringPool)[DEFER_CLIENT](),
    release: (client, discard) => (client as pg.PoolClient).release(discard),
    checkoutOf,
    async cancel(lent) {
      const client = lent instanceof DeferredClient ? lent.client : lent
      return client && checkoutOf(client)?.cancel(false)
    },
    isTimeout: ({ message }) => /(timeout exceeded when trying to connect|due to connection timeout)$/.test(message),
  }
}

function poolOptionsOf({ limits, primary }: OrmSettings, { connectTimeoutMs }: AttachOptions): DriverOptions {
  if (limits === undefined) return connectTimeoutMs === undefined ? {} : { connectionTimeoutMillis: connectTimeoutMs }

  return {
    max: limits.max,
    min: limits.min,
    idleTimeoutMillis: limits.idleMs,
    maxUses: limits.maxUses,
    maxLifetimeSeconds: (limits.lifetimeMs ?? 0) / 1_000,
    // To an ORM's client, this option limits only the login. To a pool, it also limits the wait for a free connection.
    connectionTimeoutMillis: connectTimeoutMs ?? limits.acquireMs,
    [LOGIN_TIMEOUT_MS]: Number(primary.connectionTimeoutMillis) || limits.loginMs,
  }
}

function configOf(settings: OrmSettings, options: AttachOptions): TidemarkConfig {
  const { setUp } = settings
  const promotable = withPromotableReplicas(settings, options)
  const config = mergedConfig(promotable, each => poolOptionsOf(each, options), options) as TidemarkConfig
  if (setUp === undefined) return config

  const callHooks = async (client: pg.ClientBase) => {
    await setUp(client)
    await config.pool?.onConnect?.(client)
  }
  const isEmpty = () => config.pool?.onConnect === undefined && settings.setUpHooks?.().length === 0
  const onConnect = (client: pg.ClientBase) => (isEmpty() ? callHooks(client) : awaitListeners(client, () => callHooks(client)))
  return { ...config, pool: { ...config.pool, onConnect: Object.assign(onConnect, { [IS_EMPTY]: isEmpty }) } }
}
