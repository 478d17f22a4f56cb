import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import { DataSource, type EntityManager, EntitySchema } from 'typeorm'
import type { Library, Stack } from '../stack.js'

const Event = new EntitySchema<Record<string, unknown>>({
  name: 'events',
  columns: {
    id: { type: 'int', primary: true },
    day: { type: 'date' },
    at: { type: 'timestamptz' },
    wall: { type: 'timestamp' },
    price: { type: 'numeric' },
    big: { type: 'bigint' },
    tags: { type: 'text', array: true },
  },
})

const libraryOf = (manager: EntityManager): Library => ({
  find: id => manager.findBy(Event, { id }),
  add: id => manager.insert(Event, { id }),
  transaction: work => manager.transaction(inner => work(libraryOf(inner))),
})

async function open(options: { url: string } | { driver: object }): Promise<Library> {
  const source = new DataSource({ type: 'postgres', entities: [Event], parseInt8: true, ...options })
  return libraryOf((await source.initialize()).manager)
}

export const withOwnPool: Stack['withOwnPool'] = async url => open({ url })

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark(config)
  function Pool() {
    return db.pool
  }
  return [db, await open({ driver: { ...pg, Pool } })]
}
