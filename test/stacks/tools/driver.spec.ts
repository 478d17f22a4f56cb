// Both tests need the application and Tidemark to share one copy of pg.
import { PrismaPg } from '@prisma/adapter-pg'
import { types } from 'pg'
import { type Tidemark, tidemark } from 'tidemark/postgres'
import { PrismaClient } from './generated/client'

let db: Tidemark
beforeAll(async () => {
  db = await tidemark(JSON.parse(process.env.DATABASE ?? '{}'))
})
afterAll(() => db.close())

test('Prisma uses the pool', async () => {
  const prisma = new PrismaClient({ adapter: new PrismaPg(db.pool) })
  try {
    expect(await prisma.photo.findMany()).toEqual([{ id: 1 }])
  } finally {
    await prisma.$disconnect()
  }
})

test('setTypeParser applies', async () => {
  types.setTypeParser(types.builtins.INT8, Number)
  expect((await db.pool.query('select 1::bigint as one')).rows).toEqual([{ one: 1 }])
})
