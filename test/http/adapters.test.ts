/** What differs between the adapters: how they are mounted, and whom they ask. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { Agent, createServer, get, type IncomingMessage, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { getRequestListener } from '@hono/node-server'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import Koa from 'koa'
import { afterEach, describe, expect, test } from 'vitest'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import * as onExpress from '../../src/http/express.ts'
import * as onFastify from '../../src/http/fastify.ts'
import * as onHono from '../../src/http/hono.ts'
import * as onKoa from '../../src/http/koa.ts'
import * as onNode from '../../src/http/node.ts'
import { UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { cookieOf, send, TestDatabase } from './fixtures.ts'

const servers: Server[] = []
afterEach(() => {
  for (const server of servers.splice(0)) server.close().closeAllConnections()
})

async function listen(server: Server): Promise<string> {
  servers.push(server)
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const refuse = async (): Promise<string> => {
  throw Object.assign(new Error('who are you?'), { status: 401, statusCode: 401 })
}

describe('an error from `user` goes where errors go', () => {
  test('express', async () => {
    const app = express().use(onExpress.readYourWrites(new TestDatabase(), { user: refuse }))
    const handler: express.ErrorRequestHandler = (error, _req, res, _next) => void res.status(error.status).end()
    expect((await send(await listen(createServer(app.use(handler))), 'GET', '/')).status).toBe(401)
  })

  test('fastify', async () => {
    const app = Fastify()
    await app.register(onFastify.readYourWrites(new TestDatabase(), { user: refuse }))
    app.get('/', async () => 'ok')
    await app.ready()
    expect((await send(await listen(app.server), 'GET', '/')).status).toBe(401)
  })

  test('koa', async () => {
    const app = new Koa()
    app.silent = true
    app.use(onKoa.readYourWrites(new TestDatabase(), { user: refuse }))
    expect((await send(await listen(createServer(app.callback())), 'GET', '/')).status).toBe(401)
  })

  test('hono', async () => {
    const app = new Hono().use(onHono.readYourWrites(new TestDatabase(), { user: refuse }))
    app.onError((error, c) => c.text(error.message, 401))
    expect((await app.request('/')).status).toBe(401)
  })

  test('node:http: the listener rejects', async () => {
    const listener = onNode.readYourWrites(new TestDatabase(), { user: refuse })(() => {})
    const rejected = new Promise(resolve => {
      const server = createServer((req, res) => {
        const result: unknown = listener(req, res)
        Promise.resolve(result).catch(error => {
          resolve(error.message)
          res.writeHead(401).end()
        })
      })
      void listen(server).then(origin => send(origin, 'GET', '/'))
    })
    expect(await rejected).toBe('who are you?')
  })
})

describe('a `user` that returns the user object gets an error that advises returning the ID', () => {
  const options = { user: () => ({ id: 7 }) as never }
  const EXPLANATION = /user must .* the id of the authenticated user/i
  const bodyOf = async (server: Server) => (await send(await listen(server), 'GET', '/')).body

  test('express, also when mounted twice', async () => {
    const db = new TestDatabase()
    const handler: express.ErrorRequestHandler = (error, _req, res, _next) => void res.send(error.message)
    for (const app of [express(), express().use(onExpress.readYourWrites(db))]) {
      expect(await bodyOf(createServer(app.use(onExpress.readYourWrites(db, options), handler)))).toMatch(EXPLANATION)
    }
  })

  test('fastify', async () => {
    const app = Fastify()
    await app.register(onFastify.readYourWrites(new TestDatabase(), options))
    await app.get('/', async () => 'ok').ready()
    expect(await bodyOf(app.server)).toMatch(EXPLANATION)
  })

  test('koa', async () => {
    const app = new Koa().use((ctx, next) => next().catch(error => Object.assign(ctx, { body: error.message })))
    app.use(onKoa.readYourWrites(new TestDatabase(), options))
    expect(await bodyOf(createServer(app.callback()))).toMatch(EXPLANATION)
  })

  test('hono', async () => {
    const app = new Hono().use(onHono.readYourWrites(new TestDatabase(), options)).onError((error, c) => c.text(error.message))
    expect(await (await app.request('/')).text()).toMatch(EXPLANATION)
  })

  test('node:http', async () => {
    const listener = onNode.readYourWrites(new TestDatabase(), options)(() => {})
    const server = createServer((req, res) => void Promise.resolve(listener(req, res)).catch(error => res.end(error.message)))
    expect(await bodyOf(server)).toMatch(EXPLANATION)
  })
})

/** The login is looked up between the two: see examples/express-session.ts. */
describe('mounted twice, a request has one session, which learns its user from the second', () => {
  const user = () => 'ann'

  async function check(db: TestDatabase, origin: string): Promise<void> {
    const token = db.codec.encode(UNCERTAIN_HISTORY, { boundTo: 'ann' })
    const answer = await send(origin, 'GET', '/', { cookie: cookieOf(token) })
    expect(JSON.parse(answer.body)).toEqual([null, 'ann'])
    expect(answer.tokenCookies.map(line => line.includes('Max-Age=0'))).toEqual([false, true])
    expect(db.codec.decode(/=([^;]+)/.exec(answer.tokenCookies[0]!)![1]!, { boundTo: 'ann' }).uncertain).toBe(true)
  }

  /** The look-up, and what a handler sees. */
  const steps = (db: TestDatabase) => {
    let before: string | undefined
    return {
      lookUp: () => {
        before = db.current.user
      },
      handle: async () => {
        await db.write()
        return JSON.stringify([before ?? null, db.current.user ?? null])
      },
    }
  }

  test('express', async () => {
    const db = new TestDatabase()
    const { lookUp, handle } = steps(db)
    const app = express().use(onExpress.readYourWrites(db))
    app.use((_req, _res, next) => next(lookUp()))
    app.use(onExpress.readYourWrites(db, { user }))
    app.get('/', async (_req, res) => void res.send(await handle()))
    await check(db, await listen(createServer(app)))
  })

  test('fastify', async () => {
    const db = new TestDatabase()
    const { lookUp, handle } = steps(db)
    const app = Fastify()
    await app.register(onFastify.readYourWrites(db))
    app.addHook('onRequest', async () => lookUp())
    await app.register(onFastify.readYourWrites(db, { user }))
    app.get('/', handle)
    await app.ready()
    await check(db, await listen(app.server))
  })

  test('hono', async () => {
    const db = new TestDatabase()
    const { lookUp, handle } = steps(db)
    const app = new Hono().use(onHono.readYourWrites(db))
    app.use((_c, next) => {
      lookUp()
      return next()
    })
    app.use(onHono.readYourWrites(db, { user }))
    app.get('/', async c => c.text(await handle()))
    await check(db, await listen(createServer(getRequestListener(app.fetch))))
  })

  test('koa', async () => {
    const db = new TestDatabase()
    const { lookUp, handle } = steps(db)
    const app = new Koa().use(onKoa.readYourWrites(db))
    app.use((_ctx, next) => {
      lookUp()
      return next()
    })
    app.use(onKoa.readYourWrites(db, { user }))
    app.use(async ctx => {
      ctx.body = await handle()
    })
    await check(db, await listen(createServer(app.callback())))
  })

  test('node:http', async () => {
    const db = new TestDatabase()
    const { lookUp, handle } = steps(db)
    const inner = onNode.readYourWrites(db, { user })(async (_req, res) => void res.end(await handle()))
    const outer = onNode.readYourWrites(db)((req, res) => {
      lookUp()
      return inner(req, res)
    })
    await check(db, await listen(createServer(outer)))
  })
})

test('two databases do not get into each other’s way', async () => {
  const [orders, photos] = [new TestDatabase(), new TestDatabase()]
  const app = express()
  app.use(onExpress.readYourWrites(orders, { header: 'Orders-Token', cookie: { name: 'orders' } }))
  app.use(onExpress.readYourWrites(photos))
  app.get('/', async (req, res) => {
    await photos.write()
    res.json([onExpress.sessionOf(orders, req).changed, onExpress.sessionOf(photos, req).changed])
  })
  const answer = await send(await listen(createServer(app)), 'GET', '/')
  expect(answer.body).toBe('[false,true]')
  expect(answer.all('set-cookie').map(line => line.split('.')[0])).toEqual(['tidemark', 'tidemark', 'tidemark'])
})

test('fastify: with the hook preHandler, who has signed in on the route itself is known', async () => {
  const db = new TestDatabase()
  const app = Fastify()
  const users = new WeakMap<object, string>()
  await app.register(onFastify.readYourWrites(db, { hook: 'preHandler', user: request => users.get(request) }))
  const onRequest = async (request: object) => void users.set(request, 'ann')
  app.get('/', { onRequest }, async () => db.describe())
  await app.ready()
  expect((await send(await listen(app.server), 'GET', '/')).described.user).toBe('ann')
})

test('express: behind a trusted proxy that ends TLS, the cookie is for TLS only', async () => {
  const db = new TestDatabase()
  const app = express().set('trust proxy', true).use(onExpress.readYourWrites(db))
  app.get('/', async (_req, res) => {
    await db.write()
    res.end()
  })
  const origin = await listen(createServer(app))
  const overTls = await send(origin, 'GET', '/', { 'x-forwarded-proto': 'https' })
  expect(overTls.tokenCookies[0]).toMatch(/; Secure;/)
  expect((await send(origin, 'GET', '/')).tokenCookies[0]).not.toMatch(/Secure/)
})

test.each([
  ['of the connection', {}, 'address 127.0.0.1'],
  ['that the option returns', { address: () => '192.0.2.7' }, 'address 192.0.2.7'],
])('hono: visitors take turns by the address %s', async (_, options, caller) => {
  const db = new TestDatabase()
  const app = new Hono().use(onHono.readYourWrites(db, options)).get('/', c => c.text(String(db.current.caller)))
  expect((await send(await listen(createServer(getRequestListener(app.fetch))), 'GET', '/')).body).toBe(caller)
})

test('hono: an error handler of the application that answers NotReadyError otherwise has its way', async () => {
  const { NotReadyError } = await import('../../src/modes/strategies/degrade.ts')
  const app = new Hono().use(onHono.readYourWrites(new TestDatabase()))
  app.get('/', () => {
    throw new NotReadyError(10)
  })
  app.onError((_error, c) => c.text('teapot', 418))
  expect((await app.request('/')).status).toBe(418)
})

test('sessionOf() explains the problem if the middleware has not seen the request', async () => {
  const app = express().get('/', (req, res) => {
    expect(() => onExpress.sessionOf(new TestDatabase(), req)).toThrow(ConfigurationError)
    res.end('told')
  })
  expect((await send(await listen(createServer(app)), 'GET', '/')).body).toBe('told')
})

test("a tenant that a handler sets by enterWith() does not reach the connection's next request", async () => {
  const tenant = new AsyncLocalStorage<unknown>()
  const sockets = new Set<unknown>()
  const app = express().use(onExpress.readYourWrites(new TestDatabase()), (req, res) => {
    sockets.add(req.socket)
    if (req.query.tenant) tenant.enterWith(req.query.tenant)
    res.end(tenant.getStore() ?? 'none')
  })
  const origin = await listen(createServer(app))
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })
  const visit = (path: string) => new Promise<IncomingMessage>(resolve => get(origin + path, { agent }, resolve)).then(text)

  expect(await Promise.all(['/', '/?tenant=acme', '/'].map(visit))).toEqual(['none', 'acme', 'none'])
  expect(sockets.size).toBe(1)
})
