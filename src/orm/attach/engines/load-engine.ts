import type { OrmEngine } from '../contract/orm-engine.ts'

/** Loads the code of one engine only. `driver` is the ORM's own copy, which has the application's type parsers and defaults. */
export async function loadEngine(name: 'postgres' | 'mysql', driver: unknown): Promise<OrmEngine> {
  const { ormEngine } = await (name === 'postgres' ? import('./postgres.ts') : import('./mysql.ts'))
  return ormEngine(driver as never)
}
