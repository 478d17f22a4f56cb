/** The recipe from before `tidemark/typeorm`, which applications have copied. */
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import * as typeorm from 'typeorm'
import type { Stack } from '../stack.js'
import { dataSourceOf, libraryOf, typeormStack } from '../typeorm.js'

export const { withOwnPool } = typeormStack(typeorm)

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark(config)
  function Pool() {
    return db.pool
  }
  const source = await dataSourceOf(typeorm, 'postgres', { driver: { ...pg, Pool } }).initialize()
  return [db, libraryOf(source.manager)]
}
