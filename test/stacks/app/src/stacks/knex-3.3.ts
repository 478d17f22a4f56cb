import knex from 'knex'
import { knexStack } from '../knex.js'

export const { withOwnPool, byRecipe } = knexStack(knex)
