/** The recipe of release 0.5.0, which applications have copied. */
import type { ClientBase, CustomTypesConfig, PoolClient } from 'pg'
import { tidemark } from 'tidemark/postgres'
import { libraryOf, open } from '../sequelize.js'
import type { Stack } from '../stack.js'

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(open(url))

export const byRecipe: Stack['byRecipe'] = async config => {
  const sequelize = open(config.primary as string)
  await sequelize.authenticate() // loads the types of your database
  const manager = sequelize.connectionManager
  const types = manager as unknown as CustomTypesConfig
  const onConnect = (client: ClientBase) => client.query("SET TIME ZONE INTERVAL '+00:00'")
  const db = await tidemark({ ...config, pool: { ...config.pool, types, onConnect } })

  Object.assign(manager, {
    getConnection: () => db.pool.connect(),
    releaseConnection: (client: PoolClient & { _invalid?: true }) => client.release(client._invalid),
    destroyConnection: (client: PoolClient) => client.release(true),
  })
  return [db, libraryOf(sequelize)]
}
