/** A handler writes, and only then learns its user, as a sign-up does. The token store has that write before the client has the answer. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import express from 'express'
import fastify from 'fastify'
import { Hono } from 'hono'
import { expect, onTestFinished, test } from 'vitest'
import { readYourWrites as forExpress } from '../../src/http/express.ts'
import { readYourWrites as forFastify } from '../../src/http/fastify.ts'
import { readYourWrites as forHono } from '../../src/http/hono.ts'
import { tokenExchange } from '../../src/http/index.ts'
import { ConfigurationError, memoryTokenStore, type TokenStore } from '../../src/index.ts'
import { TestDatabase } from './fixtures.ts'

const POST = { method: 'POST' }

/** Serves one request, and resolves to the body that the client gets. */
type Serve = (db: TestDatabase, signUp: () => Promise<string>) => Promise<string>

const onExpress =
  (send: (res: express.Response, body: string) => void): Serve =>
  async (db, signUp) => {
    const app = express().use(forExpress(db))
    const server = app.post('/', async (_req, res) => send(res, await signUp())).listen(0, '127.0.0.1')
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, 'listening')
    return (await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, POST)).text()
  }

const SERVERS: Record<string, Serve> = {
  Express: onExpress((res, body) => res.send(body)),
  'Express, closing the connection': onExpress((res, body) => res.set('Connection', 'close').send(body)),
  'Express, streaming': onExpress((res, body) => res.write(body, () => res.end())),
  async 'Fastify on HTTP/2'(db, signUp) {
    const app = fastify({ http2: true })
    await app.register(forFastify(db) as never)
    app.post('/', async (_request, reply) => void reply.send(await signUp()))
    const client = connect(await app.listen({ host: '127.0.0.1', port: 0 }))
    onTestFinished(async () => {
      client.destroy()
      await app.close()
    })
    return text(client.request({ ':method': 'POST' }).end())
  },
  async 'Fastify without a socket'(db, signUp) {
    const app = fastify()
    await app.register(forFastify(db))
    return (await app.post('/', signUp).inject().post('/')).body
  },
  async Hono(db, signUp) {
    const app = new Hono().use(forHono(db)).post('/', async c => c.text(await signUp()))
    return (await app.request('/', POST)).text()
  },
  async 'exchange.handle()'(db, signUp) {
    const exchange = tokenExchange(db)(new Headers(), POST)
    return (await exchange.handle(async () => new Response(await signUp()))).text()
  },
}

function slowStore(): TokenStore {
  const kept = memoryTokenStore()
  return { get: kept.get, raise: (...args) => sleep(150).then(() => kept.raise(...args)) }
}

test.each(Object.entries(SERVERS))('%s holds the response, although the handler does not await identify()', async (_, serve) => {
  const store = slowStore()
  const db = new TestDatabase({ store })

  const written = await serve(db, async () => {
    const position = await db.write()
    void db.current.identify(42)
    return String(position)
  })

  expect(String(await store.get('42'))).toBe(written)
})

test('identify() resolves when the earlier writes are stored, also after a change of user', async () => {
  const store = slowStore()
  const db = new TestDatabase({ store })
  const session = db.session(undefined, { user: 'guest' })

  const position = await session.run(() => db.write())
  await session.identify('ann')

  expect(await store.get('ann')).toEqual(position)
})

test('identify() stores nothing for a session that has not written', async () => {
  const store = memoryTokenStore()
  const db = new TestDatabase({ store })
  const earlier = db.session()
  await earlier.run(() => db.write())

  await db.session(earlier.token()).identify('ann')

  expect(await store.get('ann')).toBeUndefined()
})

test('identify() takes the ids that the option user takes', async () => {
  const session = new TestDatabase().session()
  await session.identify(7n)
  for (const nobody of [undefined, null, '']) await session.identify(nobody)
  expect(session.user).toBe('7')

  for (const wrong of [1.5, {}, String({})]) expect(() => session.identify(wrong as never)).toThrow(ConfigurationError)
})
