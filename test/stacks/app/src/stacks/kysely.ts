import { CompiledQuery, type DatabaseConnection, Kysely, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import { type Library, SET_ZONE, type Stack } from '../stack.js'

const libraryOf = (orm: Kysely<{ events: { id: number } }>): Library => ({
  find: id => orm.selectFrom('events').selectAll().select(sql`at::text`.as('local')).where('id', '=', id).execute(),
  add: id => orm.insertInto('events').values({ id }).execute(),
  transaction: work => orm.transaction().execute(transaction => work(libraryOf(transaction))),
})

async function onCreateConnection(connection: DatabaseConnection): Promise<void> {
  await connection.executeQuery(CompiledQuery.raw(SET_ZONE))
}

const open = (pool: pg.Pool) => libraryOf(new Kysely({ dialect: new PostgresDialect({ pool, onCreateConnection }) }))

export const withOwnPool: Stack['withOwnPool'] = async url => open(new pg.Pool({ connectionString: url }))

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark(config)
  return [db, open(db.pool)]
}
