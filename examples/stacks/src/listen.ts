// Every process hears of each new photo by LISTEN, and reads it. The handler needs no glue: it runs in the context of
// the code that took the client. That code has no session, so its reads see every commit.
import { createServer } from 'node:http'
import express from 'express'
import { readYourWrites } from 'tidemark/express' // sessions
import { db, findPhoto, listen, user } from './common.js'

async function hearOfPhotos(): Promise<void> {
  const client = await db.pool.connect()
  client.on('notification', async ({ payload }) => {
    const photo = await findPhoto(Number(payload))
    console.log(`Photo ${payload}: ${JSON.stringify(photo)}`)
  })
  client.on('error', error => console.error(error.message))
  client.once('error', error => {
    client.release(error)
    void hearOfPhotos()
  })
  await client.query('listen photos')
  console.log('Waiting for photos')
}
await hearOfPhotos()

const app = express()
app.use(readYourWrites(db, { user })) // sessions

app.post('/photos', express.urlencoded(), async (req, res) => {
  const { rows } = await db.pool.query(
    "insert into photos (author, caption) values ($1, $2) returning id, pg_notify('photos', id::text)",
    [user(req), req.body.caption],
  )
  res.json({ id: rows[0].id })
})
app.get('/photos/:id', async (req, res) => {
  res.json(await findPhoto(Number(req.params.id)))
})

listen(createServer(app))
