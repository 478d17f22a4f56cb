// A photo app with Express and Drizzle. Everybody sees a new photo at once, and replicas serve once they have it.
import type { AddressInfo } from 'node:net'
import { desc, eq } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/node-postgres'
import { integer, pgTable, text } from 'drizzle-orm/pg-core'
import express, { type Request } from 'express'
import { readYourWrites } from 'tidemark/express'
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'

const photos = pgTable('photos', {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  author: text().notNull(),
  caption: text().notNull(),
})

export async function createApp(config: TidemarkConfig, port = 0) {
  const db = await tidemark(config)
  const orm = drizzle({ client: db.pool })

  const app = express()
  app.use(express.urlencoded())
  // The default guarantee needs no middleware.
  if (config.guarantee !== undefined) app.use(readYourWrites(db, { user: userOf }))

  app.post('/photos', async (req, res) => {
    await orm.insert(photos).values({ author: userOf(req), caption: req.body.caption })
    res.redirect(303, '/me')
  })
  app.get('/me', async (req, res) => {
    const own = eq(photos.author, userOf(req))
    res.json(await orm.select().from(photos).where(own).orderBy(desc(photos.id)).limit(20))
  })
  app.get('/feed', async (_req, res) => {
    res.json(await orm.select().from(photos).orderBy(desc(photos.id)).limit(20))
  })

  const server = app.listen(port)
  await new Promise((resolve, reject) => server.once('listening', resolve).once('error', reject))
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    async close() {
      await new Promise(resolve => server.close(resolve))
      await db.close()
    },
  }
}

/** Replace this with your authentication. An empty text means: no user. */
function userOf(req: Request): string {
  return req.get('x-user') ?? ''
}

if (process.argv[1] === import.meta.filename) {
  const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET } = process.env
  const servers = { primary: PRIMARY_URL!, replicas: REPLICA_URL }
  const withSessions = { ...servers, guarantee: 'read-your-writes', secret: TIDEMARK_SECRET } as const
  const app = await createApp(process.argv.includes('--sessions') ? withSessions : servers, 3000)
  console.log(`Listening on ${app.url}`)
}
