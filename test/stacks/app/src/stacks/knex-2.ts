import knex from 'knex2'
import { knexStack } from '../knex.js'

export const { withOwnPool, byRecipe } = knexStack(knex.knex)
