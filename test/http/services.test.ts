/** A service that calls others: which tokens go to which server, and which come back. All services are real HTTP servers. */
import { EventEmitter, once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import { Hono } from 'hono'
import { afterEach, describe, expect, onTestFinished, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { betweenServices, type Services } from '../../src/http/client/services.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { readYourWrites as onHono } from '../../src/http/hono.ts'
import { readYourWrites } from '../../src/http/node.ts'
import { readYourWrites as onSockets } from '../../src/http/websocket.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { type Described, gate, TestDatabase, TIMELINE } from './fixtures.ts'

const EXPORT_BYTES = 20 * 1024 * 1024

const closing: (() => void)[] = []
afterEach(() => {
  for (const close of closing.splice(0)) close()
})

async function serve(handler: (req: IncomingMessage, res: ServerResponse) => unknown): Promise<string> {
  const server = createServer(handler)
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  closing.push(() => {
    server.close()
    server.closeAllConnections()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Simulates two processes on one database: `here` calls the service at `origin`. */
async function begin({ user }: { readonly user?: string } = {}) {
  const here = new TestDatabase()
  const there = new TestDatabase()
  const options = user === undefined ? {} : { user: () => user }
  const foreign: IncomingMessage['headers'][] = []
  const elsewhere = await serve((req, res) => {
    foreign.push(req.headers)
    res.setHeader('Tidemark-Token', 'planted-by-somebody-else').end('{}')
  })
  const called = readYourWrites(
    there,
    options,
  )(async (req, res) => {
    if (req.url === '/write') await there.write()
    if (req.url === '/write-and-hang-up') {
      await there.write()
      return res.destroy()
    }
    if (req.url === '/write-and-refuse') {
      await there.write()
      res.statusCode = 409
    }
    if (req.url === '/write-and-redirect') {
      await there.write()
      return res.writeHead(303, { Location: '/' }).end()
    }
    if (req.url === '/write-and-loop') {
      await there.write()
      return res.writeHead(303, { Location: '/loop' }).end()
    }
    if (req.url === '/write-and-export') {
      await there.write()
      return res.end(Buffer.alloc(EXPORT_BYTES))
    }
    if (req.url === '/echo-there') return res.writeHead(307, { Location: '/echo' }).end()
    if (req.url === '/elsewhere') return res.writeHead(302, { Location: `${elsewhere}/` }).end()
    if (req.url === '/loop') return res.writeHead(302, { Location: '/loop' }).end()
    if (req.url === '/gateway') return res.writeHead(502).end()
    if (req.url === '/echo') {
      let body = ''
      for await (const part of req) body += part
      return res.end(JSON.stringify([req.method, body, req.headers['x-own']]))
    }
    res.end(there.describe())
  })
  const origin = await serve(called)
  const services = betweenServices(here, { origins: [origin] })
  const described = async (path: string, init?: RequestInit) =>
    (await (await services.fetch(origin + path, init)).json()) as Described
  return { here, there, foreign, elsewhere, origin, services, described }
}

const post = { method: 'POST' }

describe.each([
  ['knows no users', {}],
  ['has the same users', { user: 'ann' }],
  ['has other users', { user: 'service a' }],
] as const)('a called service that %s', (_, options) => {
  test('sees the writes of its caller, or is uncertain; and the caller sees its writes', async () => {
    const { here, described } = await begin(options)
    await here.session(undefined, { user: 'ann' }).run(async () => {
      here.readPrimary()
      const written = await here.write()
      const seen = await described('/')
      expect(seen.uncertain || seen.writes === written.toString()).toBe(true)
      expect(seen.uncertain).toBe('user' in options && options.user !== 'ann')
      // Both processes count from the same position, so only the second write is beyond the caller's own.
      await described('/write', post)
      const { writes } = await described('/write', post)
      expect(writes).not.toBe(written.toString())
      expect(here.current.history.writes.toString()).toBe(writes)
      expect(here.current.user).toBe('ann')
    })
  })
})

describe("while the token store takes a service's write,", () => {
  type Handler = () => Promise<string>
  const user = () => 'ann'
  const FRAMEWORKS: Record<string, (db: TestDatabase, handler: Handler) => Promise<unknown>> = {
    async Node(db, handler) {
      return fetch(await serve(readYourWrites(db, { user })(async (_, res) => res.end(await handler()))))
    },
    async Hono(db, handler) {
      const app = new Hono().use(onHono(db, { user }))
      return app.get('/', async c => c.text(await handler())).request('/')
    },
    'a job'(db, handler) {
      return db.session(undefined, { user: user() }).run(handler)
    },
    'a Fetch API handler'(db, handler) {
      return tokenExchange(db)(new Headers(), { user: user(), method: 'GET' }).handle(async () => new Response(await handler()))
    },
  }

  /** Returns the order of events. The store answers a turn of the event loop after the call could have returned. */
  async function eventsOf(run: (db: TestDatabase, handler: Handler) => Promise<unknown>) {
    const { origin } = await begin()
    const events: string[] = []
    const entries = memoryTokenStore()
    const raise: typeof entries.raise = async (...args) => {
      await new Promise(setImmediate)
      events.push('stored')
      await entries.raise(...args)
    }
    await entries.raise(user(), Position.at(TIMELINE, 1n))
    const db = new TestDatabase({ store: { get: id => entries.get(id), raise }, storeTimeoutMs: PATIENCE_MS })

    await run(db, async () => {
      const answer = await betweenServices(db, { origins: [origin] }).fetch(`${origin}/write`, post)
      events.push('returned')
      return answer.text()
    })
    return [...events, 'ended']
  }

  test.each(Object.keys(FRAMEWORKS))("%s holds the response, and the call's timeout does not pay for that", async name => {
    expect(await eventsOf(FRAMEWORKS[name]!)).toEqual(['returned', 'stored', 'ended'])
  })
})

describe('while the token store has not answered,', () => {
  async function withSilentStore() {
    const { origin } = await begin()
    const entries = memoryTokenStore()
    await entries.raise('ann', Position.at(TIMELINE, 1n))

    const events: string[] = []
    const answer = gate()
    const raise: typeof entries.raise = async (...args) => {
      await answer.opened
      events.push('stored')
      await entries.raise(...args)
    }
    const db = new TestDatabase({ store: { get: id => entries.get(id), raise }, storeTimeoutMs: 4 * PATIENCE_MS })
    return { db, origin, services: betweenServices(db, { origins: [origin] }), events, answer }
  }

  const sizeOf = async (response: Promise<Response>) => (await (await response).arrayBuffer()).byteLength

  test.each<[string, (services: Services, origin: string) => Promise<unknown>, unknown]>([
    ['a large answer of fetch()', ({ fetch }, origin) => sizeOf(fetch(`${origin}/write-and-export`, post)), EXPORT_BYTES],
    [
      'a large answer of call()',
      ({ call }, origin) => sizeOf(call('POST', origin, headers => fetch(`${origin}/write-and-export`, { ...post, headers }))),
      EXPORT_BYTES,
    ],
    [
      'the error of a call',
      ({ fetch }, origin) => fetch(`${origin}/write-and-loop`, post).catch(({ name }) => name),
      'TypeError',
    ],
  ])('a job gets %s, but does not end, even by failing', async (_, work, expected) => {
    const { db, origin, services, events, answer } = await withSilentStore()
    const job = db.session(undefined, { user: 'ann' }).run(async () => {
      const result = await work(services, origin)
      events.push('answered')
      throw result
    })
    const ended = job.catch(result => result).finally(() => events.push('ended'))

    await until(() => events.length > 0, 'the answer')
    await new Promise(setImmediate)
    answer.open()

    expect(await ended).toBe(expected)
    expect(events).toEqual(['answered', 'stored', 'ended'])
  })

  test("an ignored result of run() is an unhandled rejection only if its function's promise is one", async () => {
    const { db } = await withSilentStore()
    const unhandled: unknown[] = []
    const listeners = process.listeners('unhandledRejection')
    process.removeAllListeners('unhandledRejection').on('unhandledRejection', reason => unhandled.push(reason))
    onTestFinished(() => {
      process.removeAllListeners('unhandledRejection')
      for (const listener of listeners) process.on('unhandledRejection', listener)
    })

    const caught = Promise.reject('caught')
    caught.catch(() => {})
    void db.session().run(() => caught)
    void db.session().run(() => Promise.reject('forgotten'))

    await new Promise(setImmediate)
    expect(unhandled).toEqual(['forgotten'])
  })

  test('the result of run() keeps the methods that a library has added to its promise', async () => {
    const { db } = await withSilentStore()
    const response = Object.assign(Promise.resolve('text'), { json: async () => ({ id: 1 }) })

    expect(
      await db
        .session()
        .run(() => response)
        .json(),
    ).toEqual({ id: 1 })
  })

  test("a WebSocket's reply is held", async () => {
    const { db, origin, services, events, answer } = await withSilentStore()
    // The part of a `ws` server that Tidemark uses.
    const sockets = Object.assign(new EventEmitter(), {
      handleUpgrade(req: IncomingMessage, socket: Socket, _head: unknown, connected: (socket: Socket) => void) {
        this.emit('headers', [], req)
        connected(socket)
      },
    })
    onSockets(db, sockets, { user: () => 'ann' })

    let unsentBytes: number | undefined
    const server = createServer().on('upgrade', (req, socket: Socket, head) =>
      sockets.handleUpgrade(req, socket, head, async () => {
        await services.fetch(`${origin}/write`, post)
        socket.write('saved')
        unsentBytes = socket.writableLength
        socket.end()
      }),
    )
    onTestFinished(() => void server.close())
    await once(server.listen(0, '127.0.0.1'), 'listening')

    const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
    client.write('GET / HTTP/1.1\r\nHost: here\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
    const replied = once(client, 'data').then(() => events.push('replied'))
    await until(() => unsentBytes !== undefined, 'the reply to be sent')
    answer.open()
    await replied

    expect(unsentBytes).toBeGreaterThan(0)
    expect(events).toEqual(['stored', 'replied'])
  })
})

test('other origins and redirects get no token, and tokens from them are ignored', async () => {
  const { here, foreign, elsewhere, origin, services } = await begin()
  await here.session().run(async () => {
    await here.write()
    const { history } = here.current
    const headers = { authorization: 'Bearer of ours', 'x-own': 'mine' }
    await services.fetch(elsewhere, { headers })
    const led = await services.fetch(`${origin}/elsewhere`, { headers })
    expect(led.status).toBe(200)
    expect(led.redirected).toBe(true)
    expect(led.url).toBe(`${elsewhere}/`)
    expect(here.current.history).toBe(history)
  })
  expect(foreign.map(each => [each['tidemark-token'], each['x-own']])).toEqual(Array(2).fill([undefined, 'mine']))
  expect(foreign.map(({ authorization }) => authorization)).toEqual(['Bearer of ours', undefined])
})

test('without a session in scope it is plain fetch', async () => {
  const { origin, services } = await begin()
  const answer = await services.fetch(`${origin}/write`, post)
  expect(answer.status).toBe(200)
  expect(answer.headers.has('tidemark-token')).toBe(false)
})

describe('redirects', () => {
  test('the token of a write that answers with a redirect is accepted, and sent with the next step', async () => {
    const { here, described } = await begin()
    await here.session().run(async () => {
      const { writes } = await described('/write-and-redirect', post)
      expect(writes).not.toBe('zero')
      expect(here.current.history.writes.toString()).toBe(writes)
    })
  })

  async function* rows() {
    yield Buffer.from('a body')
  }

  test.each([
    ['a generator', rows],
    ['a Node stream', () => Readable.from(rows())],
    ['a web stream', () => Readable.toWeb(Readable.from(rows()))],
  ])('fail for an upload from %s, which would arrive empty', async (_, body) => {
    const { here, origin, services } = await begin()
    const upload = (path: string) => services.fetch(origin + path, { method: 'PUT', body: body(), duplex: 'half' } as RequestInit)
    await here.session().run(async () => {
      expect(await (await upload('/echo')).json()).toContain('a body')
      await expect(upload('/echo-there')).rejects.toThrow('cannot be sent again')
    })
  })

  test('are followed as fetch follows them', async () => {
    const { here, origin, services } = await begin()
    const init = { method: 'PUT', body: 'a body', headers: { 'x-own': 'mine' } }
    await here.session().run(async () => {
      for (const fetch of [globalThis.fetch, services.fetch]) {
        expect(await (await fetch(`${origin}/echo-there`, init)).json()).toEqual(['PUT', 'a body', 'mine'])
        expect(await (await fetch(new Request(`${origin}/echo-there`, init))).json()).toEqual(['PUT', 'a body', 'mine'])
        expect((await fetch(`${origin}/echo-there`, { redirect: 'manual' })).status).toBe(307)
        await expect(fetch(`${origin}/echo-there`, { redirect: 'error' })).rejects.toThrow(TypeError)
        await expect(fetch(`${origin}/loop`)).rejects.toThrow(TypeError)
        await expect(fetch(`${origin}/`, { signal: AbortSignal.abort() })).rejects.toThrow(/abort/)
      }
    })
  })
})

describe('an answer that is lost', () => {
  test.each([
    ['POST', '/write-and-hang-up', true],
    ['POST', '/gateway', true],
    ['GET', '/gateway', false],
    ['GET', '/write-and-hang-up', false],
  ])('to %s %s: in doubt is %s', async (method, path, doubt) => {
    const { here, origin, services } = await begin()
    await here.session().run(async () => {
      await services.fetch(origin + path, { method }).catch(() => {})
      expect(here.current.history.uncertain).toBe(doubt)
    })
  })

  test('a token that cannot be read may stand for a write', async () => {
    const { here, origin } = await begin()
    const other = new TestDatabase({ secret: 'another secret, just as long' })
    const stranger = await serve(
      readYourWrites(other)(async (_, res) => {
        await other.write()
        res.end()
      }),
    )
    await here.session().run(async () => {
      await betweenServices(here, { origins: [origin, stranger] }).fetch(stranger)
      expect(here.current.history.uncertain).toBe(true)
    })
  })
})

describe('any other client', () => {
  interface Answered {
    readonly statusCode?: number | undefined
    readonly headers: IncomingMessage['headers']
  }

  /** As `got` and `axios` do: what is no success rejects, with the answer in the error. */
  const client = (method: string, url: string, headers: Readonly<Record<string, string>>) =>
    new Promise<Answered>((resolve, reject) => {
      const outgoing = request(url, { method, headers, agent: false }, response => {
        response.resume()
        if (response.statusCode! < 400) resolve(response)
        else reject(Object.assign(new Error(`status ${response.statusCode}`), { response }))
      })
      outgoing.on('error', reject).end()
    })

  test('gets the headers to send, and its answer is taken in, also out of an error', async () => {
    const { here, origin, services } = await begin()
    await here.session().run(async () => {
      const call = (path: string) => services.call('POST', origin + path, headers => client('POST', origin + path, headers))
      expect((await call('/write')).statusCode).toBe(200)
      const { writes } = here.current.history
      expect(writes.isZero).toBe(false)
      await expect(call('/write-and-refuse')).rejects.toThrow('status 409')
      expect(here.current.history.writes.includes(writes)).toBe(true)
      expect(here.current.history.writes.compare(writes)).not.toBe('equal')
      expect(here.current.history.uncertain).toBe(false)
      await expect(call('/write-and-hang-up')).rejects.toThrow()
      expect(here.current.history.uncertain).toBe(true)
    })
  })
})

test.each([undefined, { origins: undefined }, { origins: ['localhost:8080'] }, { origins: [], header: 'a b' }])(
  'options that cannot work are refused: %j',
  options => {
    expect(() => betweenServices(new TestDatabase(), options as never)).toThrow(ConfigurationError)
  },
)
