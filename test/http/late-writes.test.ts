/** Writes after a response's headers: which tokens cover them, and what is said of the others. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { afterEach, describe, expect, test } from 'vitest'
import { type ExchangeOptions, tokenExchange } from '../../src/http/exchange.ts'
import { readYourWrites } from '../../src/http/node.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { EMPTY_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { until } from '../support/until.ts'
import { closing, listening, pause, running } from './apps/app.ts'
import { cookieOf, gate, isLastingLine, Jar, send, TestDatabase, warningsDuring } from './fixtures.ts'

const closers: (() => unknown)[] = []
afterEach(async () => {
  for (const close of closers.splice(0)) await close()
})

async function serve(
  db: TestDatabase,
  handler: (req: IncomingMessage, res: ServerResponse) => unknown,
  options?: ExchangeOptions,
) {
  const server = await listening(createServer(readYourWrites(db, options)(handler)))
  const app = running(server, () => closing(server))
  closers.push(app.close)
  return app.origin
}

const tokensSet = (lines: readonly string[]) =>
  lines
    .filter(line => !isLastingLine(line))
    .map(line => /=([\w-]*);/.exec(line)![1]!)
    .filter(token => token !== '')
const messages = async (work: Parameters<typeof warningsDuring>[0]) => (await warningsDuring(work)).map(({ message }) => message)

describe('the token of a response that may still write', () => {
  /** One request of a client with one token. It asks the primary if the session is uncertain. */
  function visit(db: TestDatabase, token: string) {
    const exchange = tokenExchange(db)(new Headers({ cookie: cookieOf(token) }), { method: 'GET' })
    if (exchange.session.history.uncertain) exchange.session.run(() => db.readPrimary())
    const response = new Headers()
    exchange.apply(response)
    return { sees: exchange.session.history.writes, token: tokensSet(response.getSetCookie())[0] ?? token }
  }

  test.each([
    ['a streamed response', 200],
    ['a WebSocket', 101],
  ])('of %s covers the write, with another request in between', async (_, status) => {
    const db = new TestDatabase()
    const exchange = tokenExchange(db)(new Headers(), { method: status === 101 ? 'GET' : 'POST' })
    const response = new Headers()
    exchange.apply(response, status, { streams: true })
    let [token] = tokensSet(response.getSetCookie())
    const warnings = await messages(async () => {
      for (let round = 0; round < 2; round++) {
        token = visit(db, token!).token
        const written = await exchange.session.run(() => db.write())
        expect(visit(db, token).sees.includes(written)).toBe(true)
      }
    })
    expect(warnings).toEqual([])
  })

  test('after its time, the primary is queried once more, and then the token is an ordinary one', async () => {
    const db = new TestDatabase()
    const written = await db.session().run(() => db.write())
    const last = visit(db, db.codec.encode({ ...EMPTY_HISTORY, lateUntil: Date.now() - 1 }))
    expect(db.codec.decode(last.token)).toEqual({ ...EMPTY_HISTORY, writes: written })
    expect(visit(db, last.token).token).toBe(last.token)
  })

  test.each([
    ['a GET', 'GET', {}, undefined],
    ['lateWritesMs: 0', 'POST', { lateWritesMs: 0 }, undefined],
    ['a user with a token store', 'POST', {}, 'ann'],
  ])('is an ordinary one for %s', (_, method, options, user) => {
    const exchange = tokenExchange(new TestDatabase({ store: memoryTokenStore() }), options)(new Headers(), { method, user })
    const response = new Headers()
    exchange.apply(response, 200, { streams: true })
    expect([...response]).toEqual([])
  })

  test('a write after lateWritesMs is warned about', async () => {
    const db = new TestDatabase()
    const exchange = tokenExchange(db, { lateWritesMs: 1 })(new Headers(), { method: 'PUT', url: '/slow?key=secret' })
    exchange.apply(new Headers(), 200, { streams: true })
    const sentAt = performance.now()
    await until(() => performance.now() > sentAt + 1, 'the clock has advanced')
    const warnings = await messages(async () => void (await exchange.session.run(() => db.write())))
    expect(warnings).toEqual([expect.stringMatching(/^PUT \/slow wrote more than 1 ms after the headers .* lateWritesMs/)])
  })
})

describe("on Node's server", () => {
  test.each<[string, (res: ServerResponse) => unknown, boolean]>([
    ['write', res => res.write('['), true],
    ['flushHeaders', res => res.flushHeaders(), true],
    ['writeHead and write', res => res.writeHead(200).write('['), true],
    ['writeHead and flushHeaders', res => res.writeHead(200).flushHeaders(), true],
    ['writeHead alone, which sends nothing', res => res.writeHead(200), false],
    ['nothing', () => {}, false],
  ])('a POST that writes after %s gets one token that covers the write', async (_, begin, isLate) => {
    const db = new TestDatabase()
    let written = ''
    const origin = await serve(db, async (_req, res) => {
      res.setHeader('set-cookie', 'own=1').setHeader('Cache-Control', 'public, max-age=5')
      await db.write()
      begin(res)
      written = String(await db.write())
      res.end(']')
    })
    const warnings = await messages(async () => {
      const answer = await send(origin, 'POST', '/')
      const histories = tokensSet(answer.tokenCookies).map(token => db.codec.decode(token))
      expect(histories.map(({ lateUntil }) => lateUntil !== undefined)).toEqual([isLate])
      if (!isLate) expect(String(histories[0]!.writes)).toBe(written)
      expect(answer.all('set-cookie')).toContain('own=1')
      expect(answer.all('cache-control')).toEqual(['private, max-age=5'])
    })
    expect(warnings).toEqual([])
  })

  test('after writeHead, a POST gets a token and is private only if it streams', async () => {
    const origin = await serve(new TestDatabase(), (req, res) => {
      res.writeHead(200, { 'Cache-Control': 'public' })
      if (req.url === '/stream') res.write('[')
      res.end(']')
    })
    const [whole, streamed] = [await send(origin, 'POST', '/'), await send(origin, 'POST', '/stream')]
    expect(whole.tokenCookies).toHaveLength(0)
    expect(whole.all('cache-control')).toEqual(['public'])
    expect(streamed.tokenCookies).toHaveLength(1)
    expect(streamed.all('cache-control')).toEqual(['private'])
  })

  test('on HTTP/2, where writeHead sends the headers, a body of unknown length counts as streamed', async () => {
    const listener = readYourWrites(new TestDatabase())((req, res) =>
      res.writeHead(200, req.url === '/known' ? { 'Content-Length': 2 } : {}).end('ok'),
    )
    const server = createHttp2Server(listener as never)
    await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
    const client = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    closers.push(
      () => client.destroy(),
      () => server.close(),
    )
    const hasToken = (path: string) =>
      new Promise(resolve => {
        const request = client.request({ ':method': 'POST', ':path': path })
        request.on('response', headers => resolve('set-cookie' in headers))
        request.resume().end()
      })
    expect(await hasToken('/known')).toBe(false)
    expect(await hasToken('/unknown')).toBe(true)
  })

  test('a write after the response has ended is warned about, once', async () => {
    const db = new TestDatabase()
    const done = gate()
    const origin = await serve(db, async (_req, res) => {
      await new Promise(resolve => res.end('ok').on('close', resolve))
      await pause()
      await db.write()
      await db.write()
      done.open()
    })
    const warnings = await messages(async () => {
      await send(origin, 'POST', '/audit')
      await done.opened
    })
    expect(warnings).toEqual([expect.stringMatching(/^POST \/audit wrote after the headers/)])
  })

  test('a read after the headers is not warned about, although it changes the session', async () => {
    const db = new TestDatabase()
    const origin = await serve(db, (_req, res) => {
      res.write('[')
      db.readPrimary()
      res.end(']')
    })
    // The second request comes after the end of the first response.
    expect(await messages(async () => void [await send(origin, 'GET', '/'), await send(origin, 'GET', '/')])).toEqual([])
  })
})

describe('a Response of the Fetch API', () => {
  async function afterWrite() {
    const db = new TestDatabase()
    const exchange = tokenExchange(db)(new Headers(), { method: 'POST' })
    await exchange.session.run(() => db.write())
    return { db, exchange }
  }

  test('with immutable headers gets its token from respond()', async () => {
    const { exchange } = await afterWrite()
    const response = exchange.respond(Response.redirect('http://127.0.0.1/next', 303))
    expect(response.status).toBe(303)
    expect(response.headers.get('location')).toBe('http://127.0.0.1/next')
    expect(tokensSet(response.headers.getSetCookie())).toEqual([exchange.session.token()])
  })

  test('with immutable headers does not make apply() throw, but warn', async () => {
    const { exchange } = await afterWrite()
    const warnings = await messages(async () => exchange.apply(Response.redirect('http://127.0.0.1/', 302).headers, 302))
    expect(warnings).toEqual([expect.stringContaining('exchange.respond()')])
  })

  test.each([
    ['no body', () => null, false],
    ['a text', () => 'body', false],
    ['bytes', () => new TextEncoder().encode('body'), false],
    ['a stream', () => new Response('body').body!.pipeThrough(new TransformStream()), true],
  ])('with %s', async (_, bodyOf, isLate) => {
    const { db, exchange } = await afterWrite()
    const body = bodyOf()
    const response = exchange.respond(new Response(body))
    expect(db.codec.decode(tokensSet(response.headers.getSetCookie())[0]!).lateUntil !== undefined).toBe(isLate)
    expect(await response.text()).toBe(body === null ? '' : 'body')
  })
})

describe('two databases with the same cookie name', () => {
  async function serveBoth(secondSecret?: string) {
    const dbs = [new TestDatabase(), new TestDatabase(secondSecret === undefined ? {} : { secret: secondSecret })]
    const handle = async (req: IncomingMessage, res: ServerResponse) => {
      const db = dbs[Number(req.url!.slice(1))]!
      if (req.method === 'POST') await db.write()
      if (req.method === 'DELETE') db.current.end()
      res.end(db.describe())
    }
    return serve(dbs[0]!, readYourWrites(dbs[1]!)(handle))
  }

  test("keep each other's cookies, also at a logout", async () => {
    const origin = await serveBoth('the secret of the second database')
    const jar = new Jar()
    const first = await send(origin, 'POST', '/0')
    jar.take(first)
    for (const method of ['POST', 'POST', 'GET', 'DELETE']) {
      jar.take(await send(origin, method, '/1', jar.headers))
      expect(jar.tokens).toHaveLength(method === 'DELETE' ? 1 : 2)
      expect((await send(origin, 'GET', '/0', jar.headers)).described).toEqual(first.described)
    }
  })

  test('and the same secret are warned about', async () => {
    const origin = await serveBoth()
    expect(await messages(async () => void (await send(origin, 'GET', '/0')))).toEqual([expect.stringContaining('same secret')])
  })
})

describe('the write of an inner request', () => {
  function nested() {
    const db = new TestDatabase()
    const open = tokenExchange(db)
    const outer = open(new Headers(), { method: 'POST', url: '/outer' })
    const inner = outer.session.run(() => open(new Headers(), { method: 'POST', url: '/inner' }))
    return { db, outer, inner, write: () => inner.session.run(() => db.write()) }
  }

  test('gives both responses a token, even if they are for shared caches', async () => {
    const { db, outer, inner, write } = nested()
    const written = await write()

    for (const { apply } of [inner, outer]) {
      const response = new Headers({ 'Cache-Control': 'public, max-age=60' })
      apply(response)
      expect(tokensSet(response.getSetCookie()).map(token => db.codec.decode(token).writes)).toEqual([written])
    }
  })

  test('is late only after the headers of the outer response', async () => {
    const { outer, inner, write } = nested()
    const warningsOfWrite = () => messages(async () => void (await write()))

    inner.apply(new Headers())
    expect(await warningsOfWrite()).toEqual([])

    outer.apply(new Headers())
    expect(await warningsOfWrite()).toEqual([expect.stringContaining('POST /outer wrote after the headers')])
  })
})
