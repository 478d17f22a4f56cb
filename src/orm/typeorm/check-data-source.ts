import { ConfigurationError } from '../../core/support/errors.ts'
import { checkMembers } from '../attach/contract/refusal.ts'
import { type DataSource, type DriverAccess, type Routing, SUPPORTED } from './internals.ts'

/** Throws {@link ConfigurationError} if the adapter cannot take the data source over. */
export function checkDataSource(orm: unknown, place: string): DataSource {
  const source = orm as DataSource | undefined
  if (typeof source?.createQueryRunner !== 'function') {
    throw new ConfigurationError(`attach() of tidemark/typeorm needs the result of new DataSource(…) ${place}`)
  }
  if (source.driver?.options === undefined) {
    throw new ConfigurationError('this data source has no driver yet, as in a fork of TypeORM. Call attach() after initialize()')
  }

  const { type } = source.driver.options
  if (!['postgres', 'mysql', 'mariadb'].includes(type)) {
    throw new ConfigurationError(`attach() needs the type 'postgres', 'mysql' or 'mariadb', not '${type}'`)
  }
  checkMembers(source, ['initialize', 'destroy', 'query'], SUPPORTED)
  checkMembers(source.driver, ['connect', 'disconnect', 'createPool', 'createQueryRunner'], SUPPORTED)
  return source
}

/** Loads the code of one engine only. */
export async function loadDriverAccess(source: DataSource, routing: Routing): Promise<DriverAccess> {
  const isPostgres = source.driver.options.type === 'postgres'
  const { driverAccess } = await (isPostgres ? import('./postgres-driver.ts') : import('./mysql-driver.ts'))
  return driverAccess(source, routing)
}
