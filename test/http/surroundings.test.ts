/** The middleware beside load balancers, subdomains, compression and the application's own cookies. */
import { createServer, type RequestListener } from 'node:http'
import { Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import express from 'express'
import Koa from 'koa'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { tokenExchange } from '../../src/http/exchange.ts'
import { readYourWrites } from '../../src/http/express.ts'
import * as onKoa from '../../src/http/koa.ts'
import { visitorAddress } from '../../src/http/request/visitor-address.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { closing, listening, running } from './apps/app.ts'
import { send, TestDatabase, warningsDuring } from './fixtures.ts'

async function serve(listener: RequestListener): Promise<string> {
  const server = await listening(createServer(listener))
  onTestFinished(() => closing(server))
  return running(server, () => closing(server)).origin
}

test("the application's own list of cookies collects no tokens", async () => {
  const db = new TestDatabase()
  const cleared = ['access=; Max-Age=0', 'refresh=; Max-Age=0']
  const app = express().use(readYourWrites(db))
  const origin = await serve(app.use((_, res) => db.write().then(() => res.setHeader('Set-Cookie', cleared).end())))

  await send(origin, 'POST', '/')
  const second = await send(origin, 'POST', '/')
  expect(second.tokenCookies).toHaveLength(1)
  expect(second.all('set-cookie').slice(0, 2)).toEqual(cleared)
})

describe('a write to api.shop.test', () => {
  const FROM_WWW = { origin: 'https://www.shop.test', 'sec-fetch-site': 'same-site' }

  async function warnings(headers: object, options = {}, db = new TestDatabase()) {
    const app = express().use(readYourWrites(db, options))
    const origin = await serve(app.use((_, res) => db.write().then(() => res.end())))
    const heard = await warningsDuring(async () => {
      for (let i = 0; i < 2; i++) await send(origin, 'POST', '/', { host: 'api.shop.test', ...headers })
    })
    return heard.map(({ message }) => message)
  }

  test.each([FROM_WWW, { origin: 'http://shop.test' }])('from %j names cookie.domain, once', async headers => {
    expect(await warnings(headers)).toEqual([expect.stringContaining('cookie.domain to shop.test')])
  })

  test.each([
    ['with cookie.domain', FROM_WWW, { cookie: { domain: 'shop.test' } }],
    ['with a token store', FROM_WWW, { user: () => 'ann' }, new TestDatabase({ store: memoryTokenStore() })],
    ['with tokens in headers', { ...FROM_WWW, 'tidemark-token': '' }],
    ['from another port', { ...FROM_WWW, origin: 'https://api.shop.test:5173' }],
    ['behind a proxy that changes the host', { ...FROM_WWW, 'sec-fetch-site': 'same-origin' }],
    ['from another site', { origin: 'http://other.test' }],
    ['from an opaque origin', { origin: 'null' }],
  ])('%s logs nothing', async (_, ...given) => {
    expect(await warnings(...given)).toEqual([])
  })
})

describe('the address of a visitor', () => {
  test.each([
    ['203.0.113.9', '192.0.2.1', '203.0.113.9'],
    ['10.0.0.5', '198.51.100.1, 192.0.2.1, 172.16.0.3', '192.0.2.1'],
    ['::ffff:10.0.0.5', '2001:db8::1', '2001:db8::1'],
    ['fd00::1', 'unknown, 10.0.0.7', undefined],
    ['10.0.0.5', undefined, undefined],
    ['127.0.0.1', undefined, '127.0.0.1'],
  ])('with the peer %s and X-Forwarded-For %s is %s', (peer, forwarded, address) => {
    expect(visitorAddress(peer, new Headers(forwarded && { 'x-forwarded-for': forwarded }))).toBe(address)
  })

  test.each([
    ['::1', 'loopback'],
    ['0:0:0:0:0:0:0:1', 'loopback'],
    ['::0001', 'loopback'],
    ['::ffff:127.0.0.1', 'loopback'],
    ['::FFFF:7f00:1', 'loopback'],
    ['::ffff:a00:5', 'private'],
    ['0:0:0:0:0:ffff:192.168.0.1', 'private'],
    ['FD00:0000::1', 'private'],
    ['fe80::1%eth0', 'private'],
    ['::ffff:cb00:7109', 'public'],
    ['fd::1', 'public'],
  ])('treats %s as %s', (address, kind) => {
    expect(visitorAddress(address, new Headers())).toBe(kind === 'private' ? undefined : address)

    const forwarded = new Headers({ 'x-forwarded-for': `192.0.2.1, ${address}` })
    expect(visitorAddress('10.0.0.5', forwarded)).toBe(kind === 'public' ? address : '192.0.2.1')
  })

  test.each(['192.0.2.1', undefined])('is looked up once per request if it is %s', async found => {
    const db = new TestDatabase()
    const address = vi.fn(() => found)
    const { session, apply } = tokenExchange(db)(new Headers(), { method: 'POST', address })

    await session.run(() => db.write())
    apply(new Headers())

    expect(session.caller).toBe(found === undefined ? session.author : `address ${found}`)
    expect(address).toHaveBeenCalledTimes(1)
  })

  test.each([
    [false, 'address 192.0.2.2'],
    [true, 'address 192.0.2.1'],
  ])('with trust proxy %s is %s', async (trusts, caller) => {
    const db = new TestDatabase()
    const app = express().set('trust proxy', trusts).use(readYourWrites(db))
    const origin = await serve(app.use((_, res) => res.send(db.current.caller)))
    expect((await send(origin, 'GET', '/', { 'x-forwarded-for': '192.0.2.1, 192.0.2.2' })).body).toBe(caller)
  })
})

describe.each(['before', 'after'])("Koa's compression, mounted %s the middleware,", place => {
  const compress: Koa.Middleware = async (ctx, next) => {
    await next()
    ctx.set('Content-Encoding', 'gzip')
    ctx.body = ctx.body instanceof Readable ? ctx.body.pipe(createGzip()) : createGzip().end(JSON.stringify(ctx.body))
  }

  test.each([
    ['announces no late writes for JSON', () => ({ rows: [] }), 0],
    ['announces no late writes for a text', () => 'rows', 0],
    ['announces late writes for a stream', () => Readable.from(['a', 'b']), 1],
  ])('%s', async (_, body, tokens) => {
    const ours = onKoa.readYourWrites(new TestDatabase())
    const app = place === 'before' ? new Koa().use(compress).use(ours) : new Koa().use(ours).use(compress)
    app.use(ctx => {
      ctx.body = body()
    })
    expect((await send(await serve(app.callback()), 'POST', '/')).tokenCookies).toHaveLength(tokens)
  })
})
