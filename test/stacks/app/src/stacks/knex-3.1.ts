import knex from 'knex31'
import { knexStack } from '../knex.js'

export const { withOwnPool, byRecipe } = knexStack(knex)
