import type { Connection, ConnectionConfig, Pool, PoolOptions } from 'mysql2'
import type { TidemarkConfig } from '../../../engines/mysql/config.ts'
import { pendingSetups } from '../../../engines/mysql/connections/identify/pending-setups.ts'
import { TidemarkImpl } from '../../../engines/mysql/database.ts'
import { checkedDriver, type Driver } from '../../../engines/mysql/driver/driver.ts'
import { PoolError } from '../../../engines/mysql/driver/driver-errors.ts'
import type { RoutedConnection } from '../../../engines/mysql/pool/routed-connection.ts'
import { IS_EMPTY } from '../../../engines/sql/connections/empty-set-up.ts'
import type { AttachOptions } from '../contract/options.ts'
import type { AdapterDatabase, DriverOptions, OrmEngine, OrmSettings, PoolLimits } from '../contract/orm-engine.ts'
import { cannotCarryOver } from '../contract/refusal.ts'
import { mergedConfig, ownPoolOptions } from '../settings/merged-config.ts'
import { settingsIn, settingsOn } from './mysql-settings.ts'

export function ormEngine(driver: Driver): OrmEngine {
  checkedDriver(driver)

  let onConnection = (_connection: Connection) => {}
  const setUpWith = (db: TidemarkImpl, settings: OrmSettings) => {
    const { setUp } = settings
    db.pool.off('connection', onConnection)
    if (setUp === undefined) return

    onConnection = connection => void pendingSetups.set(connection, setUp(connection))
    const isEmpty = () => settings.setUpHooks?.().length === 0
    db.pool.prependListener('connection', Object.assign(onConnection, { [IS_EMPTY]: isEmpty }))
  }

  return {
    // Knex hides the password from an ordinary copy.
    withoutUrl({ uri, password, ...others }) {
      const options: DriverOptions = { ...others, password }
      const Config: ConnectionConfig = Reflect.get(driver, 'ConnectionConfig')
      const parts = uri ? Config.parseUrl(String(uri)) : {}
      for (const [name, value] of Object.entries(parts)) options[name] ||= value
      return options
    },
    destinationOf({ socketPath, host, port, database, user }: PoolOptions) {
      return { address: socketPath || `${host || 'localhost'}:${port || 3306}`, database, user }
    },
    poolOptions: (settings, options) => ownPoolOptions(settings, limitsFor(options), options),
    settingsIn,
    settingsOn,
    create(settings, options) {
      const db = new TidemarkImpl(configOf(settings, options), driver)
      setUpWith(db, settings)
      return db as unknown as AdapterDatabase
    },
    reopen(attached, settings, options) {
      const db = attached as unknown as TidemarkImpl
      db.reopen(configOf(settings, options), driver)
      setUpWith(db, settings)
    },
    checkOut: pool =>
      new Promise((resolve, reject) => {
        ;(pool as Pool).getConnection((error, connection) => (error ? reject(error) : resolve(connection)))
      }),
    release: (connection, discard) => (connection as RoutedConnection)[discard ? 'destroy' : 'release'](),
    checkoutOf: connection => (connection as RoutedConnection).checkout,
    cancel: connection => (connection as RoutedConnection).checkout.cancel(false),
    isTimeout: error => error instanceof PoolError && error.code === 'POOL_TIMEOUT',
  }
}

function configOf(settings: OrmSettings, options: AttachOptions): TidemarkConfig {
  return mergedConfig(settings, limitsFor(options), options) as TidemarkConfig
}

function limitsFor({ pool }: AttachOptions): (settings: OrmSettings) => DriverOptions {
  return ({ limits }) => (limits ? poolOptionsOf(limits, pool) : {})
}

function poolOptionsOf(limits: PoolLimits, given: { readonly connectionLimit?: number } | undefined): DriverOptions {
  const advice = "Remove it: TidemarkImpl's MySQL pool, like mysql2's, has no such limit."
  if (limits.maxUses !== undefined) throw cannotCarryOver('pool.maxUses', advice)
  if (limits.lifetimeMs !== undefined) throw cannotCarryOver('pool.maxConnectionLifetimeMillis', advice)

  // mysql2 has no minimum, and applies `idleTimeout` only if `maxIdle` is below the limit.
  const connectionLimit = given?.connectionLimit || limits.max
  const maxIdle = limits.min < connectionLimit ? connectionLimit - 1 : connectionLimit
  return { connectionLimit, maxIdle, idleTimeout: limits.idleMs }
}
