import { eq } from 'drizzle-orm'
import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres'
import { bigint, date, integer, numeric, pgTable, text, timestamp } from 'drizzle-orm/pg-core'
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import { type Library, onConnect, type Stack } from '../stack.js'

const events = pgTable('events', {
  id: integer().primaryKey(),
  day: date(),
  at: timestamp({ withTimezone: true, mode: 'string' }),
  wall: timestamp(),
  price: numeric(),
  big: bigint({ mode: 'bigint' }),
  tags: text().array(),
  days: date().array(),
})

const libraryOf = (orm: NodePgDatabase): Library => ({
  find: id => orm.select().from(events).where(eq(events.id, id)),
  add: id => orm.insert(events).values({ id }),
  transaction: work => orm.transaction(transaction => work(libraryOf(transaction))),
})

export const withOwnPool: Stack['withOwnPool'] = async url =>
  libraryOf(drizzle({ client: new pg.Pool({ connectionString: url, onConnect }) }))

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark({ ...config, pool: { onConnect } })
  return [db, libraryOf(drizzle({ client: db.pool }))]
}
