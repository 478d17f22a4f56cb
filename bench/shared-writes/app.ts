/** One process of an application with documents. Its parent passes the {@link Settings}, and gets the port. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import { createClient } from 'redis'
import { readYourWrites } from 'tidemark/express'
import { tidemark } from 'tidemark/postgres'
import { redisTokenStore } from 'tidemark/redis-stores'

export interface Settings {
  readonly urls: readonly string[]
  readonly redisPort: number
  readonly guarantee?: 'latest' | 'commit-wait' | undefined
  /** Whether the routes call `shareWrites()` and `includeWritesTo()`. */
  readonly shares?: boolean | undefined
}

export interface Page {
  readonly version: number
  readonly isOnReplica: boolean
  readonly freshness: string
}

const { urls, redisPort, guarantee, shares }: Settings = JSON.parse(process.argv[2]!)

const client = createClient({ socket: { host: '127.0.0.1', port: redisPort }, disableOfflineQueue: true }).on('error', () => {})
await client.connect()

const db = await tidemark({
  guarantee: guarantee ?? 'read-your-writes',
  nodes: urls,
  secret: 'the secret that both processes of the benchmark share',
  store: redisTokenStore({ client }),
  logger: { warn() {} },
})
const app = express().use(readYourWrites(db))

app.put('/documents/:id/:version', async ({ params: { id, version } }, res) => {
  await db.pool.query('UPDATE documents SET version = $1 WHERE id = $2', [version, id])
  if (shares) await db.shareWrites({ objects: [`document:${id}`] })
  res.json({})
})

app.get('/documents/:id', async ({ params: { id } }, res) => {
  const session = db.currentSession!
  if (shares) await session.includeWritesTo(`document:${id}`)
  const { rows } = await db.pool.query('SELECT version FROM documents WHERE id = $1', [id])

  const isOnReplica = session.lastOutcome?.reason === undefined
  res.json({ version: rows[0].version, isOnReplica, freshness: session.freshness } satisfies Page)
})

/** As if each of the first `count` documents had been saved once. */
app.post('/share/:count', async ({ params: { count } }, res) => {
  const objects = Array.from({ length: Number(count) }, (_, i) => `document:${i + 1}`)
  while (objects.length > 0) await db.shareWrites({ objects: objects.splice(0, 10_000) })
  res.json({})
})

app.use((_error: unknown, _req: express.Request, res: express.Response, _next: unknown) => res.sendStatus(503))

const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')
process.on('disconnect', () => process.exit())
process.send!((server.address() as AddressInfo).port)
