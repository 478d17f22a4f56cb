// `application.mjs WAY PRIMARY REPLICA`, forked by requests.mjs: Express and Drizzle. A request has four reads, and every tenth
// also a transaction. It tells its parent its port, and then its CPU time whenever it is asked.
import { eq } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'
import express from 'express'
import pg from 'pg'
import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'

const [way, primary, replica] = process.argv.slice(2)
const app = express()
const pool = { max: 8, query_timeout: 10_000 }
const config = { primary, replicas: [replica], pool }
const POOLS = {
  raw: () => new pg.Pool({ ...pool, connectionString: primary }),
  async request() {
    const db = await tidemark({ ...config, secret: 'a secret for benchmarks only' })
    app.use(readYourWrites(db))
    return db.pool
  },
  requestWaiting: async () => (await tidemark({ ...config, guarantee: 'commit-wait' })).pool,
}
const orm = drizzle(await POOLS[way]())
const notes = pgTable('notes', { id: integer('id'), owner: integer('owner'), body: text('body') })
const notesWith = (column, value) => orm.select().from(notes).where(eq(column, value))

app.get('/:id', async (req, res) => {
  const id = Number(req.params.id)
  if (id % 10 === 0) await orm.transaction(tx => tx.update(notes).set({ body: 'new' }).where(eq(notes.id, id)))
  for (let i = 0; i < 3; i++) await notesWith(notes.id, id + i)
  res.json(await notesWith(notes.owner, id % 100))
})

const server = app.listen(0, '127.0.0.1', () => process.send(server.address().port))
process.on('message', () => process.send(process.cpuUsage())).on('disconnect', () => process.exit())
