/** The ways to mount the middleware in docs/recipes/http.md, against a paused replica. */
import express, { type Express } from 'express'
import knex from 'knex'
import { CookieJar } from 'tough-cookie'
import { expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { send } from '../http/fixtures.ts'
import { newId, REPLICA, type Servers, WHERE } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { listen, runGuide } from './two-pools/guide.ts'

/**
 * Resolves to a function that writes and then reads in a new browser, and returns the server of the read.
 * Its hosts only name the site in the request and the jar.
 */
async function serve(app: Express, write: () => PromiseLike<unknown>, read: () => PromiseLike<unknown>) {
  app.post('/', async (_, res) => res.json([await write()]))
  app.get('/', async (_, res) => res.json(await read()))
  const origin = await listen(app)
  await expect.poll(async () => (await fetch(origin)).json()).toEqual([{ node: 'replica' }])

  return async (writeHost: string, readHost = writeHost): Promise<string> => {
    const jar = new CookieJar()
    const written = await send(origin, 'POST', '/', { host: writeHost })
    expect(written.status).toBe(200)
    // Like a browser, the jar drops a cookie for a foreign domain.
    for (const line of written.all('set-cookie')) jar.setCookieSync(line, `http://${writeHost}/`, { ignoreError: true })

    const page = await send(origin, 'GET', '/', { host: readHost, cookie: jar.getCookieStringSync(`http://${readHost}/`) })
    return JSON.parse(page.body)[0].node
  }
}

export function testMounting(servers: Servers): void {
  test.each(['sessions', 'two pools'])("with %s, a tenant's domain needs a middleware of its own", async mode => {
    const db = await runGuide<Tidemark>(servers, 'one pool for all replicas', { result: 'db' })
    const { query } = DRIVERS[servers.engine]
    const write = () => query(mode === 'sessions' ? db.pool : db.primary.pool, `INSERT INTO notes VALUES (${newId()})`)
    const read = () => query(mode === 'sessions' ? db.pool : db.replica.pool, WHERE)
    const mount = (changes = {}) =>
      runGuide<Express>(servers, 'onTenantDomain', { names: { app: express(), db }, changes, result: 'app' })

    const withOneMiddleware = await serve(await mount({ 'isOurs ?': 'true ?' }), write, read)
    await expect.poll(() => withOneMiddleware('shop.example.org')).toBe('replica')

    const serverAfterWrite = await serve(await mount(), write, read)
    expect(await serverAfterWrite('shop.example.org')).toBe('primary')
    expect(await serverAfterWrite('api.example.com', 'www.example.com')).toBe('primary')
    expect(await serverAfterWrite('example.com', 'www.example.com')).toBe('primary')
  })

  test('a middleware that is mounted before attach() gives the author a token', async () => {
    const client = servers.engine === 'mysql' ? 'mysql2' : 'pg'
    const writer = knex({ client, connection: servers.cluster.url('primary') })
    const reader = knex({ client, connection: servers.cluster.url(REPLICA) })
    onTestFinished(() => writer.destroy().then(() => reader.destroy()))
    const write = () => writer('notes').insert({ id: newId() })

    const app = await runGuide<Express>(servers, 'withSession', { names: { app: express(), writer, reader }, result: 'app' })
    const serverAfterWrite = await serve(app, write, () => reader('here'))

    expect(await serverAfterWrite('example.com')).toBe('primary')
  })
}
