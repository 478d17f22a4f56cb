import { EventEmitter } from 'node:events'
import type { Pool } from 'mysql2'
import type { AttachedDatabase } from '../attach/options.js'
import type { DriverOptions } from '../attach/orm-engine.js'
import { cannotCarryOver, checkMembers } from '../attach/refusal.js'
import {
  type Credentials,
  type DataSource,
  type DataSourceOptions,
  type Driver,
  type DriverAccess,
  type OwnPool,
  SUPPORTED,
} from './internals.js'

interface MysqlDriver extends Driver {
  mysql: object
  readonly pool?: Pool
  readonly poolCluster?: { readonly _nodes?: Record<string, { readonly pool: Pool }> }
  createConnectionOptions(options: DataSourceOptions, credentials: Credentials): DriverOptions
}

const EVENTS = ['connection', 'acquire', 'release', 'enqueue']

/** One for each database, so that its listeners do not stack up when a fork replaces the driver. */
const POOL_MAKERS = new WeakMap<AttachedDatabase, () => Pool>()

export function driverAccess(source: DataSource): DriverAccess {
  const driver = source.driver as MysqlDriver
  const { mysql } = driver
  checkMembers(driver, ['createConnectionOptions'], SUPPORTED)
  if (!('createPoolPromise' in mysql)) {
    const advice = "Install mysql2, remove the option driver, and in TypeORM 0.3 set connectorPackage: 'mysql2'."
    throw cannotCarryOver('a driver other than mysql2', advice)
  }

  return {
    engine: 'mysql',
    module: mysql,
    poolFields: ['pool', 'poolCluster'],
    pools() {
      const ofCluster = Object.values(driver.poolCluster?._nodes ?? {}).map(({ pool }) => pool)
      return (driver.pool ? [driver.pool] : ofCluster).map(ownPool)
    },
    optionsFor: async credentials => driver.createConnectionOptions(driver.options, credentials),
    setUp: () => undefined,
    redirect(db) {
      const createPool = POOL_MAKERS.get(db) ?? pools(db)
      POOL_MAKERS.set(db, createPool)
      const createPoolCluster = () => clusterOf(createPool())
      driver.mysql = Object.create(mysql, { createPool: { value: createPool }, createPoolCluster: { value: createPoolCluster } })
      return () => {
        driver.mysql = mysql
      }
    },
  }
}

/** Returns a maker of the driver's pools. The latest one emits the events of connections. */
function pools(db: AttachedDatabase): () => Pool {
  let latest: Pool | undefined
  for (const event of EVENTS) (db.pool as EventEmitter).on(event, connection => latest?.emit(event, connection))

  return () => {
    latest = db.partsForAdapter().createPool() as Pool
    return latest
  }
}

/** With `replication`, TypeORM asks a cluster of pools for a server by its name. One routed pool serves all names. */
function clusterOf(pool: Pool): object {
  return Object.assign(new EventEmitter(), {
    add() {},
    of: () => pool,
    getConnection: (...args: unknown[]) => pool.getConnection(args.at(-1) as never),
    end: (done: () => void) => pool.end(done),
  })
}

function ownPool(pool: Pool): OwnPool {
  const count = (list: string): number => Reflect.get(pool, list)?.length ?? 0
  return {
    // `end()` also closes checked-out connections, even within a transaction.
    mayEnd: () => count('_connectionQueue') === 0 && count('_allConnections') === count('_freeConnections'),
    onRelease: listener => pool.on('release', listener),
    end: () => new Promise(resolve => pool.end(() => resolve())),
  }
}
