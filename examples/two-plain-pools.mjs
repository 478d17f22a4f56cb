// The README's program without Tidemark. It writes to the primary and reads from a replica, so a new photo is missing.
import express from 'express'
import pg from 'pg'

const primary = new pg.Pool({ connectionString: process.env.PRIMARY_URL })
const replica = new pg.Pool({ connectionString: process.env.REPLICA_URL })
const app = express()

app.post('/', async (_req, res) => {
  await primary.query("INSERT INTO photos (author, caption) VALUES ('ada', 'low tide')")
  res.redirect(303, '/')
})
app.get('/', async (_req, res) => {
  res.json((await replica.query('SELECT * FROM photos')).rows)
})
app.listen(process.env.PORT ?? 3000)
