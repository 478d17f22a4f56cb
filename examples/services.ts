// Two services and a queue on one database. Each service shows what the user wrote through the other, and each job finds its photo.
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import express, { type Express, type Request } from 'express'
import { PgBoss } from 'pg-boss'
import { notReadyHandler, readYourWrites } from 'tidemark/express'
import { betweenServices } from 'tidemark/http'
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'

const QUEUE = 'new-photos'

interface Job {
  readonly photoId: number
  readonly token: string
}

/** Stores the photos. Only other services call it, so it knows no users and accepts the token of any user. */
async function startPhotos(config: TidemarkConfig, queue: PgBoss) {
  const db = await tidemark({ ...config, guarantee: 'read-your-writes' })
  const app = express().use(express.json()).use(readYourWrites(db))

  app.post('/photos', async (req, res) => {
    const insert = 'insert into photos (author, caption) values ($1, $2) returning id'
    const { rows } = await db.pool.query<{ id: number }>(insert, [req.body.author, req.body.caption])
    // Take the token after the write. It holds the position that a server needs to show the photo.
    const job: Job = { photoId: rows[0]!.id, token: db.currentSession!.token() }
    await queue.send(QUEUE, job)
    res.status(201).json(rows[0])
  })
  app.get('/authors/:name', async (req, res) => {
    const { rows } = await db.pool.query('select motto from authors where name = $1', [req.params.name])
    res.json(rows[0] ?? { motto: null })
  })
  return serve(app, db)
}

/** Serves browsers. It reads photos from the database, and calls the other service for everything else. */
async function startWeb(config: TidemarkConfig, photos: string, port: number) {
  const db = await tidemark({ ...config, guarantee: 'read-your-writes' })
  const services = betweenServices(db, { origins: [photos] })
  const app = express()
    .use(express.urlencoded())
    .use(readYourWrites(db, { user: userOf }))

  app.post('/photos', async (req, res) => {
    const body = JSON.stringify({ author: userOf(req), caption: req.body.caption })
    const headers = { 'content-type': 'application/json' }
    const answer = await services.fetch(`${photos}/photos`, { method: 'POST', headers, body })
    if (!answer.ok) throw new Error(`the photo was not taken: ${answer.status}`)
    res.redirect(303, '/photos')
  })
  app.get('/photos', async (req, res) => {
    const own = 'select id, caption from photos where author = $1 order by id desc limit 20'
    res.json((await db.pool.query(own, [userOf(req)])).rows)
  })
  app.post('/motto', async (req, res) => {
    const upsert = 'insert into authors values ($1, $2) on conflict (name) do update set motto = excluded.motto'
    await db.pool.query(upsert, [userOf(req), req.body.motto])
    res.redirect(303, '/motto')
  })
  app.get('/motto', async (req, res) => {
    const answer = await services.fetch(`${photos}/authors/${encodeURIComponent(userOf(req))}`)
    res.status(answer.status).json(await answer.json())
  })
  return serve(app, db, port)
}

/** Runs the jobs, and reports whether each job found its photo. */
async function startWorker(config: TidemarkConfig, queue: PgBoss, done: (found: boolean) => void) {
  const db = await tidemark({ ...config, guarantee: 'read-your-writes' })
  await queue.work<Job>(QUEUE, { pollingIntervalSeconds: 0.5, batchSize: 10 }, async jobs => {
    for (const { data } of jobs) {
      const session = db.session(data.token)
      const { rows } = await session.query('select caption from photos where id = $1', [data.photoId])
      done(rows.length === 1)
    }
  })
  return db
}

/** Starts all three. They share only the database, its secret and the queue, so each could run on its own machine. */
export async function start(config: TidemarkConfig, queueUrl: string, done: (found: boolean) => void, port = 0) {
  const queue = new PgBoss(queueUrl)
  queue.on('error', console.error)
  await queue.start()
  await queue.createQueue(QUEUE)
  const worker = await startWorker(config, queue, done)
  const photos = await startPhotos(config, queue)
  const web = await startWeb(config, photos.url, port)
  return {
    url: web.url,
    async close() {
      await web.close()
      await photos.close()
      await queue.stop()
      await worker.close()
    },
  }
}

async function serve(app: Express, db: { close(): Promise<void> }, port = 0) {
  const server: Server = app.use(notReadyHandler).listen(port)
  await new Promise((resolve, reject) => server.once('listening', resolve).once('error', reject))
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    async close() {
      server.closeAllConnections()
      await new Promise(resolve => server.close(resolve))
      await db.close()
    },
  }
}

/** Replace this with your authentication. */
function userOf(req: Request): string {
  return req.get('x-user') ?? ''
}

if (process.argv[1] === import.meta.filename) {
  const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET } = process.env
  const config = { primary: PRIMARY_URL!, replicas: [REPLICA_URL!], secret: TIDEMARK_SECRET }
  const { url } = await start(
    config,
    PRIMARY_URL!,
    found => console.log(found ? 'A job found its photo' : 'A job found nothing'),
    3000,
  )
  console.log(`Listening on ${url}`)
}
