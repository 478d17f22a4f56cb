// Prints whether the pool's connections outlast Prisma. They would keep the process running.
import { PrismaPg } from '@prisma/adapter-pg'
import { Tidemark } from 'tidemark/postgres'
import { PrismaClient } from './generated/client'

async function main(): Promise<void> {
  const db = Tidemark.open({ ...JSON.parse(process.env.DATABASE ?? '{}'), pool: { idleTimeoutMillis: 0 } })
  const prisma = new PrismaClient({ adapter: new PrismaPg(db.pool) })
  await prisma.photo.findMany()

  await prisma.$disconnect()
  console.log(`open after $disconnect(): ${db.pool.totalCount > 0}`)
  await db.close()
}

void main()
