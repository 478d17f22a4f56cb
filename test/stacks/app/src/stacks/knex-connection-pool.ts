import { promisify } from 'node:util'
import knex from 'knex'
import { tidemark } from 'tidemark/postgres'
import { afterCreate, libraryOf } from '../knex.js'
import type { Stack } from '../stack.js'

export { withOwnPool } from './knex-3.3.js'

export const byRecipe: Stack['byRecipe'] = async config => {
  const pool = { onConnect: promisify(afterCreate), options: '-c search_path=shop,public' }
  const db = await tidemark({ ...config, pool })
  const orm = knex({ client: 'pg', connectionPool: db.pool })
  return [db, libraryOf(orm)]
}
