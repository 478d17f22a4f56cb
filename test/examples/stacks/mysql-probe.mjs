// Runs in the installed example, and prints what Prisma and MikroORM do on Tidemark.
import { EntitySchema } from '@mikro-orm/mysql'
import { PrismaMariaDb } from '@prisma/adapter-mariadb'
import { primary, replica } from 'tidemark'
import { tidemark } from 'tidemark/mysql'
import { PrismaClient } from './dist/mysql/generated/client.js'
import { mikroOrmOn, prismaOn } from './dist/mysql/orms.js'

const { PRIMARY_URL, REPLICA_URL } = process.env
const db = await tidemark({
  nodes: [
    { name: 'primary', url: PRIMARY_URL },
    { name: 'replica', url: REPLICA_URL },
  ],
  guarantee: 'read-your-writes',
  secret: 'a secret of the tests of the stacks',
  ladder: [replica({ maxLagMs: 600_000 }), primary()],
  pollTimeoutMs: 30_000,
  connectTimeoutMs: 30_000,
})
const asAuthor = work => db.session().run(async () => await work())
const failure = error => error.code ?? error.message

/** Every type of column, and each kind of result. */
async function play(prisma) {
  await prisma.photo.deleteMany()
  const omit = { id: true }
  const data = {
    ...{ title: "it's ? \\ größe", views: 2n ** 62n + 1n, price: '12345678901234567890.12', isPublic: true, tags: { a: [1] } },
    ...{ thumbnail: new Uint8Array([0, 39, 255]), takenAt: new Date('2026-01-02T03:04:05.678Z') },
  }
  const { id, ...created } = await prisma.photo.create({ data })
  const undone = prisma.$transaction(async tx => {
    await tx.photo.create({ data: { title: 'undone' } })
    throw new Error('given up')
  })
  return {
    created,
    undone: await undone.catch(failure),
    twice: await prisma.photo.create({ data }).catch(failure),
    many: await prisma.photo.createMany({ data: [{ title: 'a' }, { title: 'b' }] }),
    updated: await prisma.photo.updateMany({ where: { id }, data: { views: { increment: 1 }, price: { increment: '0.01' } } }),
    unchanged: await prisma.photo.updateMany({ where: { id }, data: { isPublic: true } }),
    upserted: await prisma.photo.upsert({ where: { title: 'a' }, create: { title: 'a' }, update: { views: 7 }, omit }),
    page: await prisma.photo.findMany({ orderBy: { title: 'asc' }, skip: 1, take: 2, omit }),
    batch: await prisma.$transaction([prisma.photo.count(), prisma.photo.deleteMany({ where: { title: 'b' } })], {
      isolationLevel: 'ReadCommitted',
    }),
    raw: await prisma.$queryRaw`SELECT views, tags, takenAt, '?' AS mark FROM photos WHERE id = ${id}`,
  }
}

async function withPrisma() {
  const [prisma, own] = [
    prismaOn(db),
    new PrismaClient({ adapter: new PrismaMariaDb(`${PRIMARY_URL}?allowPublicKeyRetrieval=true`) }),
  ]
  const columns = await asAuthor(async () => {
    await prisma.$executeRaw`ALTER TABLE photos ADD takenAt datetime(3)`
    return prisma.$queryRaw`SELECT column_name AS name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'photos'`
  })
  const [direct, through] = [await play(own), await asAuthor(() => play(prisma))]
  const others = await asAuthor(() => prisma.photo.findMany({ select: { title: true } }))
  await Promise.all([prisma.$disconnect(), own.$disconnect()])
  const [[{ Value: prepared }]] = await db.session().query("SHOW GLOBAL STATUS LIKE 'Prepared_stmt_count'")
  return { columns: columns.map(({ name }) => name), direct, through, others, prepared: Number(prepared) }
}

async function withMikroOrm() {
  const properties = {
    id: { type: 'number', primary: true },
    title: { type: 'string' },
    note: { type: 'string', nullable: true },
  }
  const Album = new EntitySchema({ name: 'Album', tableName: 'albums', properties })
  const orm = await mikroOrmOn(db, [Album])
  const find = () => orm.em.fork().find(Album, {}, { fields: ['title'] })
  const result = await asAuthor(async () => {
    const planned = await orm.schema.getUpdateSchemaSQL({ dropTables: false })
    await orm.schema.update({ dropTables: false })
    await orm.em.fork().transactional(em => em.create(Album, { title: 'Harbours', note: 'new' }))
    return { planned, left: await orm.schema.getUpdateSchemaSQL({ dropTables: false }), own: (await find()).length }
  })
  const others = (await asAuthor(find)).length
  const kysely = orm.em.getConnection().getClient()
  const { noon } = await kysely.selectNoFrom(({ val }) => val(new Date('2024-03-01T12:00Z')).as('noon')).executeTakeFirst()
  await orm.close()
  return { ...result, others, noon }
}

const results = { prisma: await withPrisma(), mikroOrm: await withMikroOrm() }
await db.close()
console.log(`results: ${JSON.stringify(results, (_, value) => (typeof value === 'bigint' ? `${value}n` : value))}`)
