/** What a request's reads see, through each adapter, with a paused replica. */
import { createServer } from 'node:http'
import express from 'express'
import Fastify from 'fastify'
import { Hono } from 'hono'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import * as mysql from '../../src/engines/mysql/index.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { readYourWrites } from '../../src/http/express.ts'
import * as onFastify from '../../src/http/fastify.ts'
import * as onHono from '../../src/http/hono.ts'
import { TOKEN_HEADER } from '../../src/http/index.ts'
import { memoryTokenStore, notReady, primary, replica } from '../../src/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { chromiumMissing, launch } from '../dashboard/served-dashboard.ts'
import { configOf, NEVER_STUCK, openDatabase, warm } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { closing, listening, type RunningApp, running } from './apps/app.ts'
import { fetchHandler, nodeHandler, RULES_APPS } from './apps/rules-apps.ts'
import { testLoginRules } from './login-rules.ts'
import { type Stage, testRequestRules } from './request-rules.ts'

const TABLE = 'create table rule_notes (id int)'
const BEARER = { authorization: 'Bearer ann' }
const STREAM = { accept: 'text/event-stream' }
let cluster: Cluster
let notes = 1_000_000

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', TABLE)
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

async function serve(listener) {
  const server = await listening(createServer(await listener))
  return running(server, () => closing(server))
}

describe.each([false, true])('with a store: %s', hasStore => {
  describe.each(Object.keys(RULES_APPS))('%s', name => {
    let app: RunningApp
    beforeAll(async () => {
      const db = await openDatabase(cluster, { ...NEVER_STUCK, ...(hasStore && { store: memoryTokenStore() }) })
      app = await serve(RULES_APPS[name](db))
      return () => app.close().then(() => db.close())
    })
    testRequestRules(() => ({ url: `${app.origin}/`, cluster }), hasStore)
  })
})

describeFlavor('mysql', 'Express', flavor => {
  let stage: Stage
  beforeAll(async () => {
    const cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await cluster.query('primary', TABLE)
    await cluster.caughtUp()
    const db = await mysql.tidemark(configOf(cluster, NEVER_STUCK))
    const promised = {
      pool: db.pool.promise(),
      get currentSession() {
        return db.currentSession
      },
    }
    const app = await serve(express().use(readYourWrites(db, { user: req => req.get('x-user') }), nodeHandler(promised)))
    stage = { url: `${app.origin}/`, cluster }
    return () => Promise.all([app.close(), db.close()]).then(() => cluster.close())
  }, MYSQL_START_MS)
  testRequestRules(() => stage, false)
})

describe('a login store that reads before it writes', () => testLoginRules(() => cluster))

/** A database whose replica lacks the note `id`. */
async function lagging(config = {}) {
  const log = []
  const db = await openDatabase(cluster, { ...NEVER_STUCK, logger: { warn: line => log.push(line) }, ...config })
  onTestFinished(() => db.close())
  await warm(db, 'select id from rule_notes where id = 0')
  await cluster.pause('replica-1')
  const id = ++notes
  await cluster.query('primary', `insert into rule_notes values (${id})`)
  const read = async (method, headers = {}, options = {}) =>
    (await tokenExchange(db, options)(new Headers(headers), { method }).handle(() => fetchHandler(db, `/?id=${id}`))).json()
  return { db, id, log, read }
}

test("a second mount's guarantee counts, in both directions", async () => {
  const { db, id } = await lagging()
  const routes = express().use(readYourWrites(db))
  for (const guarantee of ['latest', 'read-your-writes']) routes.use(`/${guarantee}`, readYourWrites(db, { guarantee }))
  const app = await serve(routes.use(nodeHandler(db)))
  onTestFinished(app.close)
  const finds = async (method, path) => (await (await fetch(`${app.origin}/${path}?id=${id}`, { method })).json()).found
  expect(await finds('GET', '')).toBe(false)
  expect(await finds('GET', 'latest')).toBe(true)
  expect(await finds('POST', '')).toBe(true)
  expect(await finds('POST', 'read-your-writes')).toBe(false)
})

test("a second mount's ladder counts for its route only", async () => {
  const { db, id } = await lagging()
  const routes = express().use(readYourWrites(db))
  routes.use('/profile', readYourWrites(db, { ladder: [primary()] }))
  // A mount without a ladder keeps the earlier one.
  const app = await serve(routes.use(readYourWrites(db), nodeHandler(db)))
  onTestFinished(app.close)

  const finds = async path => (await (await fetch(`${app.origin}/${path}?id=${id}`)).json()).found
  expect(await finds('profile')).toBe(true)
  expect(await finds('feed')).toBe(false)
})

test('the option credentials replaces the usual headers', async () => {
  const { read } = await lagging()
  expect(await read('GET', { 'x-shop-key': 'k' }, { credentials: ['X-Shop-Key'] })).toMatchObject({ reason: 'no-token' })
  expect(await read('GET', BEARER, { credentials: [] })).toMatchObject({ rung: 'replica' })
})

test("a WebSocket with a store sees its user's later write, also in a fork", async () => {
  const { db } = await lagging({ store: memoryTokenStore() })
  const { session, apply } = tokenExchange(db)(new Headers(), { method: 'GET', user: 'ann' })
  const fork = session.fork()
  apply(new Headers(), 101)
  await db.session(undefined, { user: 'ann' }).query(`insert into rule_notes values (${++notes})`)
  for (const each of [session, fork]) {
    expect((await each.query(`select id from rule_notes where id = ${notes}`)).rowCount).toBe(1)
    expect(each.lastOutcome.reason).toBe('outlives-request')
  }
})

test.each([
  ['Fetch', db => url => tokenExchange(db)(new Headers(), { method: 'GET' }).handle(() => fetchHandler(db, url))],
  ['Hono', db => new Hono().use(onHono.readYourWrites(db)).get('/', c => fetchHandler(db, c.req.url)).request],
  [
    'Fastify',
    db => {
      const app = Fastify().register(onFastify.readYourWrites(db))
      app.get('/', request => fetchHandler(db, request.url))
      return url => app.inject(url).then(response => response)
    },
  ],
])('an inner request of %s has the outer writes, and gives its own back', async (_, appOf) => {
  const { db, id } = await lagging({ store: memoryTokenStore() })
  const inner = appOf(db)
  const finds = async (send, id) => (await (await send(`/?id=${id}`)).json()).found
  const outer = (client, work) => tokenExchange(db)(new Headers(), client).session.run(work)
  const here = url => fetchHandler(db, url)
  expect(await outer({ method: 'GET' }, () => finds(inner, id))).toBe(false)
  expect(await outer({ method: 'POST' }, () => finds(inner, id))).toBe(true)
  expect(await outer({ method: 'GET' }, () => here(`/?do=write&id=${++notes}`).then(() => finds(inner, notes)))).toBe(true)
  const ann = { method: 'GET', user: 'ann' }
  expect(await outer({ method: 'GET' }, () => inner(`/?do=write&id=${++notes}`).then(() => finds(here, notes)))).toBe(true)
  await outer(ann, () => inner(`/?do=write&id=${++notes}`))
  expect(await outer(ann, () => finds(here, notes))).toBe(true)
})

test('a read-only transaction that outlives its request moves to the primary', async () => {
  const { db, id } = await lagging()
  const { session, finish } = tokenExchange(db)(new Headers(), { method: 'GET' })
  const work = async transaction => {
    const count = async () => (await transaction.query(`select id from rule_notes where id = ${id}`)).rowCount
    const before = await count()
    finish()
    return [before, await count()]
  }
  expect(await session.transaction(work, { readOnly: true })).toEqual([0, 1])
})

test('a ladder without the primary fails no request', async () => {
  const { read } = await lagging({ ladder: [replica(), notReady()] })
  expect(await read('POST')).toMatchObject({ found: true, reason: 'may-write' })
  expect(await read('GET', BEARER)).toMatchObject({ found: true, reason: 'no-token' })
})

test('the precautions for a WebSocket and an expired cookie use the primary, even if the ladder omits it', async () => {
  const { db, read } = await lagging({ ladder: [replica(), notReady()] })
  const cookiesOf = (response: Headers) => response.getSetCookie().map(line => line.split(';')[0])

  const handshake = new Headers()
  tokenExchange(db)(new Headers(), { method: 'GET' }).apply(handshake, 101)
  expect(await read('GET', { cookie: cookiesOf(handshake).join('; ') })).toMatchObject({ found: true, reason: 'late-writes' })

  const write = () => db.pool.query('insert into rule_notes values (-1)').then(() => new Response())
  const [, ...lasting] = cookiesOf((await tokenExchange(db)(new Headers()).handle(write)).headers)
  const afterExpiry = () => read('GET', { cookie: lasting.join('; ') })
  expect(await afterExpiry()).toMatchObject({ found: true, node: 'primary' })

  await cluster.resume('replica-1')
  await cluster.caughtUp()
  await cluster.pause('replica-1')
  await cluster.query('primary', 'insert into rule_notes values (-2)')
  await expect.poll(afterExpiry).toMatchObject({ found: true, node: 'primary' })
})

test('a dry run names a precaution only where it keeps the read from a replica', async () => {
  const { db, read } = await lagging({ useReplicas: false })
  await expect.poll(() => read('GET', BEARER)).toMatchObject({ reason: 'no-token' })
  await expect.poll(() => read('GET', STREAM)).toMatchObject({ reason: 'outlives-request' })
  expect(await read('GET', { accept: 'application/json, text/event-stream' })).toMatchObject({ reason: 'replicas-off' })
  await cluster.resume('replica-1')
  for (const headers of [BEARER, STREAM]) await expect.poll(() => read('GET', headers)).toMatchObject({ reason: 'replicas-off' })
  expect(await read('POST')).toMatchObject({ reason: 'may-write' })
  expect(db.reasons().map(({ reason }) => reason)).toEqual(expect.arrayContaining(['may-write', 'no-token', 'outlives-request']))
})

test.skipIf(chromiumMissing)(
  'a page on another origin sees its writes with a bearer token, and a warning is logged without one',
  async () => {
    const { db, log } = await lagging()
    const cors = (req, res, next) => {
      res.set({ 'access-control-allow-origin': '*', 'access-control-allow-headers': 'authorization' })
      return req.method === 'OPTIONS' ? res.end() : next()
    }
    const api = await serve(express().use(readYourWrites(db), cors, nodeHandler(db)))
    const site = await serve((_, res) => res.end('<p>site'))
    const browser = await launch()
    onTestFinished(() => Promise.all([browser.close(), api.close(), site.close()]))
    const page = await browser.newPage()
    await page.goto(site.origin)
    const saveAndLoad = async ([origin, id, headers]) => {
      await fetch(`${origin}/?do=write&id=${id}`, { method: 'POST', headers })
      return (await (await fetch(`${origin}/?id=${id}`, { headers })).json()).found
    }
    for (let i = 0; i < 3; i++) {
      expect(await page.evaluate(saveAndLoad, [api.origin, ++notes, BEARER])).toBe(true)
      expect(await page.evaluate(saveAndLoad, [api.origin, ++notes, {}])).toBe(false)
    }
    expect(db.stats().requestProblems).toEqual({ 'no-token': 1, 'token-not-returned': 1 })
    expect(log).toContainEqual(expect.stringMatching(/GET \/: .*Chrome.* may miss its own writes.*withConsistency/))
  },
)

test("a POST's reads run on the primary beside a current replica, unless they request replicas", async () => {
  const { db } = await lagging()
  await cluster.resume('replica-1')
  const READ = 'select id from rule_notes where id = 0'
  const { session } = tokenExchange(db)(new Headers(BEARER), { method: 'POST' })
  const outcomeOf = reading => reading.then(() => session.lastOutcome)
  const ON_PRIMARY = { node: 'primary', reason: 'may-write', guarantee: 'latest', fallback: undefined }
  expect(await outcomeOf(session.query(READ))).toMatchObject(ON_PRIMARY)
  expect(session.history.writes.isZero, 'no position was asked for').toBe(true)
  for (const args of [[`/* tidemark: replica */ ${READ}`], [READ, [], { on: 'replica' }], [READ, [], { guarantee: 'latest' }]]) {
    await expect.poll(() => outcomeOf(session.query(...args))).toMatchObject({ node: 'replica-1', guarantee: 'latest' })
    expect(await outcomeOf(session.query(READ))).toMatchObject(ON_PRIMARY)
  }
  for (const readOnly of [true, false])
    expect(await outcomeOf(session.transaction(tx => tx.query(READ), { readOnly }))).toMatchObject(ON_PRIMARY)
  await expect(session.query('select 1 / 0')).rejects.toMatchObject({ code: '22012' })
})

test('a request queries the token store only for a read that a replica could serve, and once', async () => {
  const store = memoryTokenStore()
  const lookup = vi.spyOn(store, 'get')
  const { db } = await lagging({ store })
  const open = method => tokenExchange(db)(new Headers(), { method, user: 'ann' }).session
  const READ = `select id from rule_notes where id = ${++notes}`
  const [post, get] = [open('POST'), open('GET')]
  const fork = get.fork()
  await post.query(`insert into rule_notes values (${notes})`)
  await post.query(READ)
  await post.transaction(tx => tx.query(READ), { readOnly: true })
  await open('GET').query(READ, [], { on: 'primary' })
  expect(lookup).not.toHaveBeenCalled()
  for (const session of [fork, get, get]) expect((await session.query(READ)).rowCount).toBe(1)
  expect(lookup).toHaveBeenCalledOnce()
})

test('a full pool sends no request to an old replica', async () => {
  const { db, read } = await lagging({ pool: { max: 1, connectionTimeoutMillis: 2_000 } })
  await db.session().transaction(async () => {
    const reads = [read('POST'), read('GET', BEARER), read('GET', STREAM)]
    await Promise.all(reads.map(each => expect(each).rejects.toThrow('timeout exceeded when trying to connect')))
  })
})

test('without a primary, only a GET that lacks its token reads from a replica', async () => {
  const { db, id, log, read } = await lagging()
  await cluster.stop('primary')
  await expect(read('GET', STREAM)).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  await expect(read('POST', BEARER, { guarantee: 'read-your-writes' })).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  expect(await read('GET', BEARER)).toMatchObject({ found: false, rung: 'replica', guarantee: 'eventual' })
  expect(log).toContainEqual(expect.stringContaining('Its reads may be stale'))
  const degraded = await tokenExchange(db)(new Headers(BEARER), { method: 'GET' }).handle(() => fetchHandler(db, `/?id=${id}`))
  expect(degraded.headers.get('Tidemark-Freshness')).toBe('stale')

  const { session } = tokenExchange(db)(new Headers(), { method: 'POST' })
  await expect(session.query(`select id from rule_notes where id = ${id}`)).rejects.toThrow(/connect|ECONN/i)
  await cluster.start('primary')
  await expect.poll(() => read('POST')).toMatchObject({ found: true })
  expect((await session.query(`delete from rule_notes where id = ${id}`)).rowCount).toBe(1)
})

test('a POST reports a lost write, by its token or by the token store', async () => {
  const { db } = await lagging({ store: memoryTokenStore(), lostWrites: 'error' })
  await cluster.stop('replica-1')
  const writer = db.session(undefined, { user: 'ann' })
  await writer.query(`insert into rule_notes values (${++notes})`)
  await cluster.stop('primary')
  await cluster.start('replica-1')
  await cluster.promote('replica-1')
  await expect.poll(() => db.pool.query('insert into rule_notes values (0)')).toMatchObject({ rowCount: 1 })
  const post = (headers, user) => tokenExchange(db)(new Headers(headers), { method: 'POST', user }).session
  const withToken = () => post({ [TOKEN_HEADER]: writer.token() })
  const READ = 'select id from rule_notes where id = 0'
  const LOST = { code: 'TIDEMARK_LOST_WRITE' }
  await expect(withToken().transaction(tx => tx.query(READ), { readOnly: true })).rejects.toMatchObject(LOST)
  for (const session of [withToken(), post({}, 'ann')]) {
    await expect(session.query(READ)).rejects.toMatchObject(LOST)
    expect((await session.query(READ)).rowCount).toBeGreaterThan(0)
    expect(session.freshness).toBe('possibly-lost')
  }
})
