// Runs in the installed example, beside a paused replica, and prints where Prisma's `readReplicas` reads in several setups.
import { subscribe } from 'node:diagnostics_channel'
import { PrismaPg } from '@prisma/adapter-pg'
import { readReplicas } from '@prisma/extension-read-replicas'
import { fastest } from 'tidemark'
import { tidemark } from 'tidemark/postgres'
import { readYourWrites } from 'tidemark/prisma'
import { PrismaClient } from './dist/generated/client.js'
import { prismaWithReplicas } from './dist/recipes/read-replicas.js'

const PATIENT = { maxWait: 30_000, timeout: 30_000 }

const db = await tidemark({
  primary: process.env.PRIMARY_URL,
  replicas: [process.env.REPLICA_URL],
  guarantee: 'read-your-writes',
  secret: 'a secret of the tests of the stacks',
  ladder: [fastest({ maxLagMs: 600_000 })],
  pollTimeoutMs: 30_000,
  connectTimeoutMs: 30_000,
})

const bare = side => new PrismaClient({ adapter: new PrismaPg(db[side].pool) })
const extended = side => bare(side).$extends(readYourWrites(db))
const withReplica = (primary, replica) => primary.$extends(readReplicas({ replicas: [replica] }))

const SETUPS = {
  guide: prismaWithReplicas(db),
  afterReadReplicas: withReplica(bare('primary'), extended('replica')).$extends(readYourWrites(db)),
  onlyOnPrimary: withReplica(extended('primary'), bare('replica')),
}

let reads = []
subscribe('tidemark:read', read => reads.push(read))

let lastId = 1
const write = client => client.$executeRaw`INSERT INTO photos (id) VALUES (${++lastId})`

/** Only the primary has this photo. */
const nodeOf = async client =>
  (await client.photo.findUnique({ where: { id: 1 }, select: { id: true } })) ? 'primary' : 'replica'

/** Prisma would send both in the context of the first, which is a visitor's. */
async function besideVisitor(prisma, client) {
  const author = db.session()
  await author.run(() => write(prisma))
  return Promise.all([db.session(), author].map(session => session.run(() => nodeOf(client))))
}

const STORIES = {
  outsideSession: async prisma => [
    await nodeOf(prisma),
    await nodeOf(prisma.$primary()),
    await prisma.$transaction(nodeOf, PATIENT),
  ],
  batch: prisma => besideVisitor(prisma, prisma),
  batchOfReplica: prisma => besideVisitor(prisma, prisma.$replica()),
  background: prisma => Promise.all([nodeOf(prisma), db.background.run(() => nodeOf(prisma)), nodeOf(prisma)]),

  /** The author's write must not enter the session of the visitor whose read began in the same tick. */
  async batchOfPrimary(prisma) {
    const client = prisma.$primary()
    const [visitor, author] = [db.session(), db.session()]
    await Promise.all([visitor.run(() => nodeOf(client)), author.run(() => client.$transaction([write(client)], PATIENT))])
    return [await visitor.run(() => nodeOf(prisma)), await author.run(() => nodeOf(prisma))]
  },
}

const results = {}
for (const [setup, prisma] of Object.entries(SETUPS)) {
  results[setup] = {}
  for (const [name, story] of Object.entries(STORIES)) {
    do {
      reads = []
      results[setup][name] = await story(prisma)
    } while (reads.some(({ reason }) => reason === 'catalog-pending'))
  }
  await prisma.$disconnect()
}

await db.close()
console.log(`results: ${JSON.stringify(results)}`)
