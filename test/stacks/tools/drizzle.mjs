// Usage: node drizzle.mjs ENGINE SETUP, where SETUP is an expression of the manual. Prints who sees a new note.
import { eq } from 'drizzle-orm'

const [engine, setup] = process.argv.slice(2)
const { tidemark } = await import(`tidemark/${engine}`)
const { drizzle } = await import(engine === 'mysql' ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres')
const core = await import(engine === 'mysql' ? 'drizzle-orm/mysql-core' : 'drizzle-orm/pg-core')

const db = await tidemark(JSON.parse(process.env.DATABASE))
const names = { drizzle, withReplicas: core.withReplicas, db, writePool: db.primary.pool, readPool: db.replica.pool }
const orm = new Function(...Object.keys(names), `return ${setup}`)(...Object.values(names))
const notes = (core.mysqlTable ?? core.pgTable)('notes', { body: core.text() })
const body = crypto.randomUUID()
const reader = orm.$replica ?? orm
const isFound = async () => (await reader.select().from(notes).where(eq(notes.body, body))).length > 0

const author = await db.session().run(async () => {
  await orm.transaction(async transaction => void (await transaction.insert(notes).values({ body })))
  return isFound()
})

// The primary serves until Tidemark has looked the table up in the catalog.
const giveUpAt = Date.now() + 30_000
let visitor = true
while (visitor && Date.now() < giveUpAt) visitor = await db.session().run(isFound)

console.log(`author: ${author}, visitor: ${visitor}`)
await db.close()
