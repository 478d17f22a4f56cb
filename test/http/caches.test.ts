/** A real shared cache between the clients and the server, and a browser that many users share. */
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import express from 'express'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { withoutSharedCaches } from '../../src/http/response/cache-control.ts'
import { type HaProxy, haproxyMissing, startHttpCache } from '../support/haproxy.ts'
import { type HttpResponse, Jar, send, TestDatabase } from './fixtures.ts'

const db = new TestDatabase()
let server: Server
let origin: string

beforeAll(async () => {
  const app = express().use(readYourWrites(db, { user: req => req.get('x-user') }))
  let served = 0
  app.all('/:page/:what', async (req, res) => {
    const { says } = req.query
    if (typeof says === 'string') res.set(JSON.parse(says))
    if (req.params.what === 'write') await db.write()
    if (req.params.what === 'ask') db.readPrimary()
    if (req.params.what === 'doubt') db.current.causal.doubt()
    if (req.params.what === 'maybe') await db.current.wrote(Position.at('7/1', 1n), undefined, false)
    if (req.params.what === 'lose') db.current.settle(Position.at('7/2', 1n), db.current.causal.doubts, db.current.history.writes)
    if (req.query.freshness) db.current.served.degradeTo(req.query.freshness)
    if (req.method === 'POST') res.writeHead(200).end()
    else res.send(`answer ${++served}`)
  })
  server = createServer(app)
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})
afterAll(() => {
  server?.close()
  server?.closeAllConnections()
})

describe.skipIf(haproxyMissing !== undefined)(`behind a shared cache ${haproxyMissing ?? ''}`, () => {
  let cache: HaProxy
  beforeAll(async () => {
    cache = await startHttpCache(origin)
  })
  afterAll(() => cache?.close())

  const tokens = (answer: HttpResponse) => [...answer.tokenCookies, ...answer.all('tidemark-token')]
  const pageOf = (what: string, says: object) =>
    `/${Math.random().toString(36).slice(2)}/${what}?says=${encodeURIComponent(JSON.stringify(says))}`

  describe.each<Record<string, string>>([
    {},
    { 'Cache-Control': 'max-age=60' },
    { 'Cache-Control': 'public, max-age=30, s-maxage=60' },
  ])('an application that says %j', says => {
    test.each([
      ['cookie', {}],
      ['header', { 'tidemark-token': '' }],
    ])('does not give one client’s token to another: %s', async (_, headers) => {
      const via = `http://127.0.0.1:${cache.port}`
      const page = pageOf('write', says)
      const first = await send(via, 'GET', page, headers)
      const second = await send(via, 'GET', page, headers)
      expect(tokens(first)).toHaveLength(1)
      expect(tokens(second)).toHaveLength(1)
      expect(tokens(second)).not.toEqual(tokens(first))
    })

    test('is cached as ever where there is no token', async () => {
      const via = `http://127.0.0.1:${cache.port}`
      const page = pageOf('read', says)
      const [first, second] = [await send(via, 'GET', page), await send(via, 'GET', page)]
      expect(second.body).toBe(first.body)
      expect(first.all('cache-control')).toEqual(Object.values(says))
    })
  })
})

test.each([
  [null, 'private'],
  ['no-cache', 'private, no-cache'],
  ['public, max-age=300, s-maxage=600', 'private, max-age=300'],
  ['PUBLIC,MAX-AGE=300, private="X-A, X-B"', 'private, MAX-AGE=300'],
  ['max-age=300, private', 'max-age=300, private'],
  ['no-store', 'no-store'],
])('what the application says for browsers stays: %s', (said, becomes) => {
  expect(withoutSharedCaches(said)).toBe(becomes)
})

test('headers that only a CDN obeys say no, too', async () => {
  const says = { 'CDN-Cache-Control': 'max-age=60', 'Surrogate-Control': 'max-age=60' }
  const [written, read] = await Promise.all(
    ['write', 'read'].map(what => send(origin, 'GET', `/cdn/${what}?says=${encodeURIComponent(JSON.stringify(says))}`)),
  )
  const said = (answer: HttpResponse | undefined) => Object.keys(says).flatMap(name => answer!.all(name))
  expect(said(written)).toEqual(['no-store', 'no-store'])
  expect(said(read)).toEqual(['max-age=60', 'max-age=60'])
})

test.each([
  ['stale', 'read', 'public, max-age=60', 'public, max-age=60', []],
  ['stale', 'read', 's-maxage=60', 's-maxage=60', []],
  ['stale', 'read', 'max-age=60', 'private, max-age=60, no-store', ['stale']],
  ['stale', 'write', 'public', 'private, no-store', ['stale']],
  ['cached', 'read', 'public', 'private, no-store', ['cached']],
  ['possibly-lost', 'read', 'public', 'private, no-store', ['possibly-lost']],
])('a %s response to a %s with "%s" gets "%s"', async (freshness, what, said, becomes, reported) => {
  const query = new URLSearchParams({ freshness, says: JSON.stringify({ 'Cache-Control': said }) })
  const response = await send(origin, 'GET', `/degraded/${what}?${query}`)

  expect(response.all('Cache-Control')).toEqual([becomes])
  expect(response.all('Tidemark-Freshness')).toEqual(reported)
})

describe('a client with an API key and without a token', () => {
  const PUBLIC = { 'Cache-Control': 'public, max-age=60' }
  const request = (what: string, says: object, method = 'GET', headers = {}) =>
    send(origin, method, `/api/${what}?says=${encodeURIComponent(JSON.stringify(says))}`, { 'x-shop-key': 'k', ...headers })

  test.each<Record<string, string>>([
    PUBLIC,
    { 'Cache-Control': 's-maxage=60' },
    { 'Cache-Control': 'max-age=60' },
    { Expires: 'Fri, 01 Jan 2100 00:00:00 GMT' },
    { 'Cache-Control': 'no-store', 'CDN-Cache-Control': 'max-age=60' },
    { 'X-Accel-Expires': '60' },
  ])('leaves a response with %j to shared caches', async says => {
    for (const method of ['GET', 'POST']) {
      const answer = await request('ask', says, method)
      expect(answer.tokenCookies, method).toEqual([])
      expect(Object.keys(says).flatMap(answer.all)).toEqual(Object.values(says))
    }
  })

  test.each([
    {},
    { 'Cache-Control': 'max-age=60, s-maxage=0' },
    { 'Cache-Control': 'private, s-maxage=60' },
    { 'X-Accel-Expires': '0' },
    { 'Cache-Control': 'max-age=0' },
    { 'Cache-Control': 'private, max-age=60' },
    { Expires: '0' },
  ])('gets a token with %j', async says => {
    expect((await request('ask', says)).tokenCookies).toHaveLength(1)
  })

  test('gets a token with max-age and Authorization, which no shared cache may store', async () => {
    const answer = await request('ask', { 'Cache-Control': 'max-age=60' }, 'GET', { authorization: 'Bearer a' })
    expect(answer.tokenCookies).toHaveLength(1)
  })

  test.each(['write', 'doubt', 'maybe'])('gets a token on a public page that may have written: %s', async what => {
    const answer = await request(what, PUBLIC)
    expect(answer.tokenCookies).toHaveLength(1)
    expect(answer.all('cache-control')).toEqual(['private, max-age=60'])
  })

  test('keeps its two tokens on a public page, unless that page has reported their loss', async () => {
    const jar = new Jar()
    for (const answer of [await request('write', {}), await request('write', {})]) jar.take(answer)
    expect((await request('read', PUBLIC, 'GET', jar.headers)).tokenCookies).toEqual([])
    jar.take(await request('lose', PUBLIC, 'GET', jar.headers))
    expect(db.session(jar.tokens).history.writes).toEqual(Position.at('7/2', 1n))
  })
})

test('many users in one browser: no request is too large, and a user who comes back is treated as uncertain', async () => {
  const jar = new Jar()
  const visit = async (user: string) => {
    const answer = await send(origin, 'GET', '/home/write', { ...jar.headers, 'x-user': user })
    jar.take(answer)
    return answer.status
  }
  const users = Array.from({ length: 200 }, (_, i) => `user ${i}`)
  const statuses: number[] = []
  for (const user of users) statuses.push(await visit(user))
  expect(new Set(statuses)).toEqual(new Set([200]))
  expect(JSON.stringify(jar.headers).length).toBeLessThan(2_000)
  expect(db.session(jar.tokens, { user: 'user 0' }).history.uncertain).toBe(true)
})
