/** The recipe of release 0.5.0, which applications have copied. */
import { promisify } from 'node:util'
import knex, { type Knex } from 'knex'
import type { ClientBase, PoolClient } from 'pg'
import { type Tidemark, type TidemarkConfig, tidemark } from 'tidemark/postgres'
import { knexStack } from '../knex.js'

export const { withOwnPool, byRecipe } = knexStack(knex, replacePool)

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
