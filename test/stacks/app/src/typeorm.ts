/** What all stacks of TypeORM share. */
import type { Tidemark } from 'tidemark/postgres'
import { attach } from 'tidemark/typeorm'
import type * as typeorm from 'typeorm'
import type { Library, Stack } from './stack.js'

type Module = Pick<typeof typeorm, 'DataSource' | 'EntitySchema'>

const COMMON = {
  id: { type: 'int', primary: true },
  day: { type: 'date' },
  price: { type: 'numeric' },
  big: { type: 'bigint' },
} as const
const COLUMNS = {
  postgres: { ...COMMON, at: { type: 'timestamptz' }, wall: { type: 'timestamp' }, tags: { type: 'text', array: true } },
  mysql: { ...COMMON, at: { type: 'timestamp' }, wall: { type: 'datetime' }, tags: { type: 'json' } },
} as const

/** The data source is not initialized yet. */
export function dataSourceOf({ DataSource, EntitySchema }: Module, type: keyof typeof COLUMNS, options: object) {
  const Event = new EntitySchema<Record<string, unknown>>({ name: 'events', columns: COLUMNS[type] })
  const conversions = type === 'postgres' ? { parseInt8: true } : { timezone: '+09:00' }
  return new DataSource({ type, entities: [Event], ...conversions, ...options } as typeorm.DataSourceOptions)
}

export const libraryOf = (manager: typeorm.EntityManager): Library => ({
  find: id => manager.findBy<{ id: number }>('events', { id }),
  add: id => manager.insert('events', { id }),
  transaction: work => manager.transaction(inner => work(libraryOf(inner))),
})

/** `module` may be of any version. */
export function typeormStack(module: unknown): Stack {
  const open = (url: string) => dataSourceOf(module as Module, url.startsWith('mysql') ? 'mysql' : 'postgres', { url })
  return {
    withOwnPool: async url => libraryOf((await open(url).initialize()).manager),
    async byRecipe({ primary, ...options }) {
      const source = open(primary as string)
      const db = await attach<Tidemark>(source, options)
      await source.initialize()
      // The pages run after a reconnect.
      await source.destroy()
      await source.initialize()
      return [db, libraryOf(source.manager)]
    },
  }
}
