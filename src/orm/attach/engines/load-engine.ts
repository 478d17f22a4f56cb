import type { OrmEngine } from '../contract/orm-engine.js'

/** Loads the code of one engine only. `driver` is the ORM's own copy, which has the application's type parsers and defaults. */
export async function loadEngine(name: 'postgres' | 'mysql', driver: unknown): Promise<OrmEngine> {
  const { ormEngine } = await (name === 'postgres' ? import('./postgres.js') : import('./mysql.js'))
  return ormEngine(driver as never)
}
