import { type EntityManager, EntitySchema, MikroORM, type Options } from '@mikro-orm/postgresql'
import { PostgresDialect } from 'kysely'
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import type { Library, Queries, Stack } from '../stack.js'

const Event = new EntitySchema<{ id: number }>({
  name: 'Event',
  tableName: 'events',
  properties: { id: { type: 'integer', primary: true } },
})

const queriesOf = (manager: EntityManager): Queries => ({
  // The rows as MikroORM gets them, before an entity's types could hide a difference.
  find: id => manager.createQueryBuilder(Event).select('*').where({ id }).execute('all', false),
  add: id => manager.insert(Event, { id }),
})

async function open(options: Partial<Options>): Promise<Library> {
  const { em } = await MikroORM.init({ entities: [Event], ...options })
  return { ...queriesOf(em.fork()), transaction: work => em.fork().transactional(inner => work(queriesOf(inner))) }
}

export const withOwnPool: Stack['withOwnPool'] = async url => open({ clientUrl: url })

export const byRecipe: Stack['byRecipe'] = async config => {
  const types = new pg.TypeOverrides()
  const textArray = pg.types.getTypeParser(1009 as number)
  // date, timestamp, timestamptz and interval, and then their arrays
  for (const oid of [1082, 1114, 1184, 1186]) types.setTypeParser(oid, text => text)
  for (const oid of [1182, 1115, 1185, 1187]) types.setTypeParser(oid, textArray)
  const db = await tidemark({ ...config, pool: { ...config.pool, types } })
  const driverOptions = new PostgresDialect({ pool: db.pool })
  return [db, await open({ clientUrl: config.primary as string, driverOptions })]
}
