// Prisma's readReplicas on Tidemark's two pools.
import { PrismaPg } from '@prisma/adapter-pg'
import { readReplicas } from '@prisma/extension-read-replicas'
import type { Pool } from 'pg'
import type { Tidemark } from 'tidemark/postgres'
import { readYourWrites } from 'tidemark/prisma'
import { PrismaClient } from '../generated/client.js'

export function prismaWithReplicas(db: Tidemark) {
  const clientOn = (pool: Pool) => new PrismaClient({ adapter: new PrismaPg(pool) }).$extends(readYourWrites(db))
  const prisma = clientOn(db.primary.pool).$extends(readReplicas({ replicas: [clientOn(db.replica.pool)] }))

  return prisma
}
