// An application that already has a cache for everybody. A write deletes the entry, and the next reader fills it.
// `latest` keeps replication lag out of the cache. A slow reader can still store an old row after the deletion, so entries
// expire. fencedCache() closes that race too: see docs/recipes/caches.md.
import { createServer } from 'node:http'
import express from 'express'
import { LRUCache } from 'lru-cache'
import { fastest } from 'tidemark'
import { readYourWrites } from 'tidemark/express'
import { db, findPhoto, listen, type Photo } from '../common.js'

const cache = new LRUCache<number, Photo>({ max: 10_000, ttl: 60_000 })

async function cachedPhoto(id: number) {
  if (cache.has(id)) return cache.get(id)
  const photo = await db.withOptions({ guarantee: 'latest', ladder: [fastest()] }, () => findPhoto(id))
  if (photo !== null) cache.set(id, photo)
  return photo
}

const app = express()
app.use(readYourWrites(db))

app.get('/feed', async (_req, res) => {
  res.json((await db.pool.query('select * from photos order by id desc limit 20')).rows)
})
app.get('/photos/:id', async (req, res) => {
  res.json(await cachedPhoto(Number(req.params.id)))
})
app.post('/photos/:id', express.urlencoded(), async (req, res) => {
  const id = Number(req.params.id)
  await db.pool.query('update photos set caption = $2 where id = $1', [id, req.body.caption])
  cache.delete(id)
  res.json({ id })
})

listen(createServer(app))
