import type { OrmEngine, OrmSettings } from '../attach/contract/orm-engine.ts'
import type { Credentials, Driver, DriverAccess } from './internals.ts'

/** TypeORM uses the driver's own pool, so its limits are among the driver's options. */
export async function typeormSettings({ options }: Driver, access: DriverAccess, engine: OrmEngine): Promise<OrmSettings> {
  const { master, slaves } = options.replication ?? { master: options, slaves: [] }
  const optionsFor = async (credentials: Credentials) => engine.withoutUrl(await access.optionsFor(credentials))

  return {
    primary: await optionsFor(master),
    replicas: await Promise.all(slaves.map(optionsFor)),
    limits: undefined,
    setUp: access.setUp(),
  }
}
