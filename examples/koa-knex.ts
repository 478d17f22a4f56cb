// A photo app with Koa and Knex. Everybody sees a new photo at once, and replicas serve once they have it.
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import knex from 'knex'
import Koa, { type Context } from 'koa'
import { attach } from 'tidemark/knex'
import { readYourWrites } from 'tidemark/koa'
import type { TidemarkConfig } from 'tidemark/postgres'

export async function createApp({ primary, ...options }: TidemarkConfig & { primary: string }, port = 0) {
  const orm = knex({ client: 'pg', connection: primary })
  const db = await attach(orm, options)

  const routes: Record<string, (ctx: Context) => Promise<void>> = {
    async 'POST /photos'(ctx) {
      const form = new URLSearchParams(await text(ctx.req))
      await orm('photos').insert({ author: userOf(ctx), caption: form.get('caption') })
      ctx.redirect('/me')
      ctx.status = 303
    },
    async 'GET /me'(ctx) {
      ctx.body = await orm('photos')
        .where({ author: userOf(ctx) })
        .orderBy('id', 'desc')
        .limit(20)
    },
    async 'GET /feed'(ctx) {
      ctx.body = await orm('photos').orderBy('id', 'desc').limit(20)
    },
  }

  const app = new Koa()
  // The default guarantee needs no middleware.
  if (options.guarantee !== undefined) app.use(readYourWrites(db, { user: userOf }))
  app.use(ctx => routes[`${ctx.method} ${ctx.path}`]?.(ctx))

  const server = app.listen(port)
  await once(server, 'listening')
  return {
    url: `http://localhost:${(server.address() as AddressInfo).port}`,
    async close() {
      await new Promise(resolve => server.close(resolve))
      // Also closes `db`.
      await orm.destroy()
    },
  }
}

/** Replace this with your authentication. An empty text means: no user. */
function userOf(ctx: Context): string {
  return ctx.get('x-user')
}

if (process.argv[1] === import.meta.filename) {
  const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET } = process.env
  const servers = { primary: PRIMARY_URL!, replicas: REPLICA_URL }
  const withSessions = { ...servers, guarantee: 'read-your-writes', secret: TIDEMARK_SECRET } as const
  const app = await createApp(process.argv.includes('--sessions') ? withSessions : servers, 3000)
  console.log(`Listening on ${app.url}`)
}
