/** Serves the same pages on any stack and runtime. Its argument names a module of `stacks`. Prints its port. */
import process from 'node:process'
import { inspect } from 'node:util'
import { Hono } from 'hono'
import { readYourWrites } from 'tidemark/hono'
import type { Tidemark } from 'tidemark/postgres'
import type { Library, Queries, Stack } from './stack.js'

const stack: Stack = await import(`./stacks/${process.argv[2]}.js`)
// biome-ignore lint/suspicious/noExplicitAny: the types of these runtimes are not installed
const { Bun, Deno } = globalThis as any

let db: Tidemark | undefined
let pages: Hono
const waiting = new Map<number, () => void>()

/** Lets `count` requests go on in one tick, in the order of their places. A library that batches then mixes them. */
function together(place: number, count: number): Promise<void> {
  return new Promise(resolve => {
    if (waiting.set(place, resolve).size < count) return
    // The last request must await its promise first, or it would lose its place.
    queueMicrotask(() => {
      for (let next = 0; next < count; next++) waiting.get(next)!()
      waiting.clear()
    })
  })
}

function pagesOf(library: Library): Hono {
  const app = new Hono()
  if (db !== undefined) app.use(readYourWrites(db))
  return app.on(['GET', 'POST'], '/events/:id', async c => {
    const id = Number(c.req.param('id'))
    const { transaction, place, count } = c.req.query()
    const work = async (queries: Queries) => (c.req.method === 'GET' ? queries.find(id) : queries.add(id).then(() => []))
    if (place !== undefined) await together(Number(place), Number(count))
    const rows = await (transaction === undefined ? work(library) : library.transaction(work))
    // JSON would hide whether a value is a date or a text.
    const body = JSON.stringify(inspect(rows, { depth: null }))
    // On Bun and Deno, only the length shows that a body is no stream.
    return c.body(body, 200, { 'Content-Length': String(body.length) })
  })
}

const { fetch } = new Hono()
  .post('/own-pool', async c => {
    pages = pagesOf(await stack.withOwnPool(await c.req.json()))
    return c.json(null)
  })
  .post('/recipe', async c => {
    await db?.close()
    const [opened, library] = await stack.byRecipe({ ...(await c.req.json()), logger: console })
    db = opened
    pages = pagesOf(library)
    // The statistics must survive a collection before the first read.
    Bun?.gc(true)
    return c.json(null)
  })
  .get('/reads', c => c.json(db!.stats().reads))
  .all('*', c => pages.fetch(c.req.raw, c.env as object))

const address = { hostname: '127.0.0.1', port: 0 }
const onListen = ({ port }: { port: number }) => console.log(`Listening on ${port}`)
if (Bun) onListen(Bun.serve({ ...address, fetch, idleTimeout: 0 }))
else if (Deno) Deno.serve({ ...address, onListen }, fetch)
else (await import('@hono/node-server')).serve({ ...address, fetch, serverOptions: { keepAliveTimeout: 0 } }, onListen)
