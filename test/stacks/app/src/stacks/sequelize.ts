import { attach } from 'tidemark/sequelize'
import { libraryOf, open } from '../sequelize.js'
import type { Stack } from '../stack.js'

const timezone = '+09:00'

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(open(url, { timezone }))

export const byRecipe: Stack['byRecipe'] = async ({ primary, ...options }) => {
  const sequelize = open(primary as string, { timezone })
  return [await attach(sequelize, options), libraryOf(sequelize)]
}
