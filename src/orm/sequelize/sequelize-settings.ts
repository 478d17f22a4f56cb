import { separatePoolOf } from '../../engines/sql/connections/separate-pools.ts'
import { query } from '../attach/attachment.ts'
import type { Connection, DriverOptions, OrmEngine, OrmSettings } from '../attach/contract/orm-engine.ts'
import { cannotCarryOver, checkMembers } from '../attach/contract/refusal.ts'
import { type OtherServer, withCurrentLogin } from '../attach/settings/current-login.ts'
import { timerMs } from '../attach/settings/timer-ms.ts'
import type { Sequelize, ServerConfig, ServerPool } from './internals.ts'
import { recordConnect } from './record-connect.ts'

/** The limits come from the pool and not from the configuration, so they include Sequelize's defaults. */
export async function sequelizeSettings(sequelize: Sequelize, pool: ServerPool, engine: OrmEngine): Promise<OrmSettings> {
  const manager = sequelize.connectionManager
  const { write, read } = manager.config.replication || { write: manager.config, read: [] }
  checkMembers(pool, ['maxSize', 'minSize', 'acquireTimeoutMillis', 'idleTimeoutMillis'], 'Sequelize 6')

  const setUp = async (connection: Connection) => {
    const config = configFor(connection, write, read)
    // Recorded anew, because on MySQL a named time zone becomes today's offset.
    const { statements } = await recordConnect(manager, config)
    for (const text of statements) await query(connection, text)
    await sequelize.runHooks('afterConnect', connection, config)
  }

  return {
    primary: await driverOptionsOf(sequelize, write, engine),
    replicas: await Promise.all(read.map(config => driverOptionsOf(sequelize, config, engine))),
    session: manager.config.keepDefaultTimezone ? {} : { 'time zone': sequelize.options.timezone },
    hasOrmParsers: sequelize.options.dialect === 'postgres' || ![write, ...read].some(hasTypeCast),
    limits: {
      max: pool.maxSize,
      min: pool.minSize,
      acquireMs: timerMs(pool.acquireTimeoutMillis),
      idleMs: timerMs(pool.idleTimeoutMillis),
      maxUses: Number.isFinite(pool.maxUsesPerResource) ? pool.maxUsesPerResource : undefined,
    },
    setUp,
    setUpHooks() {
      const { beforeConnect = [], afterConnect = [] } = sequelize.options.hooks ?? {}
      return [...beforeConnect, manager.connect, ...afterConnect]
    },
  }
}

function hasTypeCast({ dialectOptions }: ServerConfig): boolean {
  return (dialectOptions as DriverOptions | undefined)?.typeCast !== undefined
}

function driverOptionsOf(sequelize: Sequelize, own: ServerConfig, engine: OrmEngine): Promise<DriverOptions> {
  const compute = async (server?: OtherServer) => {
    // As in Sequelize, the hook changes a server's own configuration in place.
    const config = server === undefined ? own : { ...own, ...server }
    await sequelize.runHooks('beforeConnect', config)

    const { options } = await recordConnect(sequelize.connectionManager, config)
    if (!('host' in options)) throw cannotCarryOver('a custom connectionManager.connect', 'Use the hook beforeConnect.')
    return engine.withoutUrl(options)
  }
  return withCurrentLogin('the hook beforeConnect', sequelize.hasHook('beforeConnect'), compute)
}

/**
 * A server that Sequelize does not know gets the primary's configuration with its own address. The read pool's connections
 * to the primary get the first replica's, because a hook may choose a role by it.
 */
function configFor(connection: Connection, write: ServerConfig, read: readonly ServerConfig[]): ServerConfig {
  if (separatePoolOf(connection)?.isReadOnly) return read[0] ?? write

  const { host, port }: OtherServer = Reflect.get(connection, 'config') ?? connection
  const known = [write, ...read].find(config => config.host === host && Number(config.port) === Number(port))
  return known ?? { ...write, host, port }
}
