/** Express and Drizzle. A request has four reads, and every tenth also a transaction. */
import { type Column, eq } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'
import express from 'express'
import pg from 'pg'
import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'
import { POOL } from '../../operations.mjs'
import { PLAIN } from '../protocol.ts'
import { AWAKE, args, SECRET, serveHttp } from './serve.ts'

const { mode, primary, replicas } = args
const app = express()

async function openTidemark() {
  const config = { primary, replicas, pool: POOL, waitForCatalog: true, ...AWAKE }
  if (mode === 'request') return tidemark(config)
  if (mode === 'requestWaiting') return tidemark({ ...config, guarantee: 'commit-wait' })

  const db = await tidemark({ guarantee: 'read-your-writes', ...config, secret: SECRET })
  app.use(readYourWrites(db))
  return db
}

const db = mode === PLAIN ? undefined : await openTidemark()
const orm = drizzle({ client: db?.pool ?? new pg.Pool({ ...POOL, connectionString: primary }) })
const notes = pgTable('notes', { id: integer('id'), owner: integer('owner'), body: text('body') })
const notesWith = (column: Column, value: number) => orm.select().from(notes).where(eq(column, value))

app.get('/:id', async (req, res) => {
  const id = Number(req.params.id)
  if (id % 10 === 0) await orm.transaction(tx => tx.update(notes).set({ body: 'new' }).where(eq(notes.id, id)))
  for (let i = 0; i < 3; i++) await notesWith(notes.id, id + i)
  res.json(await notesWith(notes.owner, id % 100))
})

await serveHttp(app, db)
