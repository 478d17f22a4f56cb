/** What all versions of Knex share. */
import { callbackify, promisify } from 'node:util'
import type { Knex } from 'knex'
import type { ClientBase, PoolClient } from 'pg'
import { type Tidemark, type TidemarkConfig, tidemark } from 'tidemark/postgres'
import { type Library, LOCAL_TIME, onConnect, type Stack } from './stack.js'

export const afterCreate = callbackify(onConnect)

export const libraryOf = (orm: Knex): Library => ({
  find: id => orm('events').select('*', orm.raw(LOCAL_TIME), orm.raw('shop_name()')).where({ id }),
  add: id => orm('events').insert({ id }),
  transaction: work => orm.transaction(transaction => work(libraryOf(transaction))),
})

/** `knex` may be of any version. */
export function knexStack(knex: (config: object) => unknown): Stack {
  const open = (connection: unknown) =>
    knex({ client: 'pg', connection, searchPath: ['shop', 'public'], pool: { afterCreate } }) as Knex
  return {
    withOwnPool: async url => libraryOf(open(url)),
    async byRecipe(config) {
      const orm = open(config.primary)
      const db = await replacePool(orm, config)
      // Knex releases the client of a stream twice. The second time must not end the process.
      await orm('events').stream().toArray()
      return [db, libraryOf(orm)]
    },
  }
}

async function replacePool(orm: Knex, config: TidemarkConfig): Promise<Tidemark> {
  const { client } = orm
  const afterCreate = client.config.pool?.afterCreate
  const onConnect = async (connection: ClientBase) => {
    await client.setSchemaSearchPath(connection)
    if (afterCreate) await promisify(afterCreate)(connection)
  }
  const db = await tidemark({ ...config, pool: { ...config.pool, onConnect } })

  await client.destroy() // closes Knex's own pool
  const inUse = new WeakSet() // a stream releases its connection twice
  client.acquireConnection = async () => {
    const connection = await db.pool.connect()
    inUse.add(connection)
    return connection
  }
  client.releaseConnection = async (connection: PoolClient & { __knex__disposed?: Error }) => {
    if (inUse.delete(connection)) connection.release(connection.__knex__disposed)
  }
  return db
}
