import { PrismaPg } from '@prisma/adapter-pg'
import { tidemark } from 'tidemark/postgres'
import { readYourWrites } from 'tidemark/prisma'
import { PrismaClient } from '../generated/7/client.js'
import { libraryOf } from '../prisma.js'
import type { Stack } from '../stack.js'

export const withOwnPool: Stack['withOwnPool'] = async url =>
  libraryOf(new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) }))

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark(config)
  const prisma = new PrismaClient({ adapter: new PrismaPg(db.pool) }).$extends(readYourWrites(db))
  return [db, libraryOf(prisma)]
}
