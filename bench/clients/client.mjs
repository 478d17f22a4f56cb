// postgres.js and Prisma, with their defaults. See programs.mjs.
import { createRequire } from 'node:module'

const { WRITE_URL, READ_URL, IDS } = process.env
const [library, prismaFolder] = process.argv.slice(2)

const LIBRARIES = {
  async postgres(url) {
    const sql = (await import('postgres')).default(url)
    const count = async (id, db = sql) => (await db`SELECT id FROM notes WHERE id = ${id}`).length
    const add = (id, db = sql) => db`INSERT INTO notes VALUES (${id})`
    return { count, add, transaction: work => sql.begin(work), close: () => sql.end() }
  },
  async prisma(connectionString) {
    const require = createRequire(`${prismaFolder}/`)
    const { PrismaPg } = require('@prisma/adapter-pg')
    const prisma = new (require('./client').PrismaClient)({ adapter: new PrismaPg({ connectionString }) })
    const count = async (id, db = prisma) => (await db.note.findMany({ where: { id } })).length
    const add = (id, db = prisma) => db.note.create({ data: { id } })
    return { count, add, transaction: work => prisma.$transaction(work), close: () => prisma.$disconnect() }
  },
}

const writer = WRITE_URL && (await LIBRARIES[library](WRITE_URL))
const reader = await LIBRARIES[library](READ_URL)
let found = 0
for (const id of IDS.split(' ').map(Number)) {
  if (id % 2 === 1) await writer?.transaction(tx => writer.count(id, tx).then(() => writer.add(id, tx)))
  else await writer?.add(id)
  found += await reader.count(id)
}
await Promise.all([writer?.close(), reader.close()])
console.log(String(found))
