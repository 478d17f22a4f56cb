// Runs in the installed example, beside a paused replica, and prints what `db.withOptions()` does through Prisma.
import { subscribe } from 'node:diagnostics_channel'
import { PrismaPg } from '@prisma/adapter-pg'
import { appliedOn, primary, replica } from 'tidemark'
import { readYourWrites } from 'tidemark/prisma'
import { PrismaClient } from './dist/generated/client.js'
import { prismaOn } from './dist/mysql/orms.js'

const { ENGINE, PRIMARY_URL, REPLICA_URL } = process.env
const PATIENT = { maxWait: 30_000, timeout: 30_000 }
const HELD = { writePolicy: appliedOn('all', { timeoutMs: 50 }) }

const { tidemark } = await import(`tidemark/${ENGINE}`)
const db = await tidemark({
  primary: PRIMARY_URL,
  replicas: [REPLICA_URL],
  guarantee: 'read-your-writes',
  secret: 'a secret of the tests of the stacks',
  ladder: [replica({ maxLagMs: 600_000 }), primary()],
  pollTimeoutMs: 30_000,
  connectTimeoutMs: 30_000,
})
const prisma =
  ENGINE === 'mysql' ? prismaOn(db) : new PrismaClient({ adapter: new PrismaPg(db.pool) }).$extends(readYourWrites(db))

let reads = []
subscribe('tidemark:read', read => reads.push(read))

let lastId = 1
const write = (client = prisma) => client.$executeRaw`INSERT INTO photos (id) VALUES (${++lastId})`
/** Only the primary has this photo. */
const find = () => prisma.photo.findUnique({ where: { id: 1 }, select: { id: true } })

const nodeOf = async query => ((await query) === null ? 'replica' : 'primary')
const problemOf = error => /is committed|cannot take effect/.exec(error.message)?.[0] ?? error.message
const endOf = query => query.then(() => 'done', problemOf)

/** All three start in one tick. Prisma would send them in the context of the first. */
const withSibling = (options, send, describe) =>
  Promise.all([db.withOptions(options, send), send(), db.withOptions(options, send)].map(describe))

const STORIES = {
  latest: () => withSibling({ guarantee: 'latest' }, find, nodeOf),
  eventual: () => write().then(() => withSibling({ guarantee: 'eventual' }, find, nodeOf)),
  ladder: () => withSibling({ ladder: [primary()] }, find, nodeOf),
  scope: () => db.withOptions({ scope: 'a' }, write).then(() => withSibling({ scope: 'b' }, find, nodeOf)),
  writePolicy: () => withSibling(HELD, write, endOf),
  batchTransaction: () => withSibling(HELD, () => prisma.$transaction([write(), write()], PATIENT), endOf),
  interactiveTransaction: () => withSibling(HELD, () => prisma.$transaction(write, PATIENT), endOf),
  policyInTransaction: () => prisma.$transaction(tx => withSibling(HELD, () => write(tx), endOf), PATIENT),

  async scopesInTransaction() {
    await prisma.$transaction(tx => Promise.all(['a', 'b'].map(scope => db.withOptions({ scope }, () => write(tx)))), PATIENT)
    return Promise.all(['a', 'b', 'c'].map(scope => nodeOf(db.withOptions({ scope }, find))))
  },

  /** The test finds each read in the statement log by its alias. */
  async logged() {
    const read = (alias, client = prisma) =>
      nodeOf(client.$queryRawUnsafe(`SELECT id AS ${alias} FROM photos WHERE id = 1`).then(([row]) => row ?? null))
    return {
      before_write: await read('before_write'),
      in_transaction: await prisma.$transaction(tx => read('in_transaction', tx), PATIENT),
      after_write: await write().then(() => read('after_write')),
    }
  },

  async readsOfOneCall() {
    await db.withOptions({ guarantee: 'latest' }, () => Promise.all([find(), find(), find()]))
    return reads.length
  },
}

const results = {}
for (const [name, story] of Object.entries(STORIES)) {
  do {
    reads = []
    results[name] = await db.session().run(story)
  } while (reads.some(({ reason }) => reason === 'catalog-pending'))
}

await prisma.$disconnect()
await db.close()
console.log(`results: ${JSON.stringify(results)}`)
