import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import express from 'express'
import { readYourWrites } from 'tidemark/express'
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'
import { Notifier } from './notifier.ts'
import { albumRoutes, checkCaption, errorPage, notFoundPage, notReadyPage, sharingRoutes } from './routes.ts'
import { identifyVisitor, visitorOf } from './visitor.ts'

export async function createApp(config: TidemarkConfig, replicaUrl: string, port = 0) {
  const db = await tidemark({ ...config, guarantee: 'read-your-writes' })
  const notifier = new Notifier(replicaUrl)

  const app = express()
  app.use(express.static(join(import.meta.dirname, 'public')))
  app.use(express.urlencoded(), checkCaption)
  app.use(identifyVisitor)
  app.use(readYourWrites(db, { user: visitorOf }))
  app.use(albumRoutes(db), sharingRoutes(db, notifier))
  app.use(notFoundPage, notReadyPage, errorPage)

  const server = app.listen(port, '127.0.0.1')
  await once(server, 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async close() {
      await new Promise(resolve => server.close(resolve))
      await Promise.all([db.close(), notifier.close()])
    },
  }
}
