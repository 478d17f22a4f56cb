/** The real express-session beside a paused replica, with a store that reads a login's row before it writes, as Prisma's does. */

import { createServer } from 'node:http'
import { callbackify, promisify } from 'node:util'
import express from 'express'
import login from 'express-session'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { NEVER_STUCK, openDatabase, warm } from '../support/database.ts'
import { inside } from '../support/inside.ts'
import { closing, listening, running } from './apps/app.ts'
import { Jar, send } from './fixtures.ts'

const READ = 'select data from rule_logins where id = $1'
const WRITE = 'insert into rule_logins values ($1, $2) on conflict (id) do update set data = $2'

/** `writes`: what each write of the store had read, and the position that it got. */
function storeOn(db: Tidemark) {
  const writes: object[] = []
  const read = async (id: string) => (await db.pool.query(READ, [id])).rows[0]?.data

  async function update(id: string, change: (stored: object) => object | null) {
    const stored = await read(id)
    await db.pool.query(WRITE, [id, change(stored)])

    const { lastOutcome, lastWrite } = db.currentSession!
    writes.push({ name: stored?.name, reason: lastOutcome?.reason, position: lastWrite?.position })
  }

  const store = Object.assign(new login.Store(), {
    get: callbackify(id => read(id).then(data => (Date.parse(data?.cookie.expires) > Date.now() ? data : null))),
    set: callbackify((id, data) => update(id, () => data)),
    touch: callbackify((id, { cookie }) => update(id, stored => ({ ...stored, cookie }))),
    destroy: callbackify(id => update(id, () => null)),
  })
  return { store, writes }
}

/** The replica is paused after Ann's login. */
async function signIn(cluster: Cluster, config: Partial<TidemarkConfig> = {}) {
  await cluster.resume('replica-1')
  await cluster.caughtUp()
  const db = await warm(await openDatabase(cluster, { ...NEVER_STUCK, ...config }), READ, [''])
  const { store, writes } = storeOn(db)
  /** For each listener of `finish`: whether its reads must run on the primary. */
  const listeners: unknown[] = []

  const options = { store, secret: 'a secret', resave: false, saveUninitialized: false, cookie: { maxAge: 3_600_000 } }
  const routes = express().use(readYourWrites(db), login({ ...options, unset: 'destroy' }), readYourWrites(db))
  routes.get('/save', async (req, res) => {
    const readNode = () => db.pool.query(READ, ['']).then(() => db.currentSession?.lastOutcome?.node)
    const session = db.currentSession
    req.session.name = 'cy'

    const saving = promisify(done => req.session.save(error => done(error, db.currentSession === session)))()
    res.json({ during: await readNode(), callsBackInSession: await saving, after: await readNode() })
  })
  routes.use((req, res) => {
    if (req.query.listen) res.on('finish', () => listeners.push(db.currentSession && inside(db.currentSession).needs.writesBack))
    if (req.query.name) req.session.name = req.query.name
    if (req.path === '/expire') req.session.cookie.expires = new Date(0)
    if (req.path === '/logout') req.session = null
    res.json({ name: req.session?.name, node: db.currentSession?.lastOutcome?.node })
  })
  const server = await listening(createServer(routes))
  const app = running(server, () => closing(server))
  onTestFinished(() => app.close().then(() => db.close()))

  const jar = new Jar()
  async function visit(path: string) {
    const response = await send(app.origin, 'GET', path, jar.headers)
    jar.take(response)
    return JSON.parse(response.body)
  }

  await visit('/?name=ann')
  await expect.poll(() => visit('/')).toEqual({ name: 'ann', node: 'replica-1' })
  await cluster.pause('replica-1')
  writes.length = 0
  return { db, visit, writes, listeners }
}

export function testLoginRules(cluster: () => Cluster): void {
  beforeAll(async () => {
    await cluster().query('primary', 'create table rule_logins (id text primary key, data jsonb)')
  })

  describe.each([
    ['with sessions', {}],
    ['with commit wait', { guarantee: 'commit-wait', commitWaitMs: 200 }],
  ] as const)('%s', (_, config) => {
    test.each([
      ['a touch', '/'],
      ['a save', '/?name=cy'],
      ['a logout', '/logout'],
    ])('reads the current row for %s', async (_, path) => {
      const { visit, writes } = await signIn(cluster(), config)
      await cluster().query('primary', `update rule_logins set data = data || '{"name": "bob"}'`)

      await visit(path)

      expect(writes).toMatchObject([{ name: 'bob', reason: 'may-write' }])
    })

    test('queries no position for a touch', async () => {
      const { visit, writes } = await signIn(cluster(), config)

      await visit('/')

      expect(writes).toMatchObject([{ position: undefined }])
    })

    test("opens the session of a response's end on demand, and frees its listeners only if they need no token", async () => {
      const { db, visit, listeners } = await signIn(cluster(), config)
      const sessions = vi.spyOn(db, 'session')

      await visit('/')
      expect(sessions, 'one for the request, and one for the touch').toHaveBeenCalledTimes(2)

      // A logout opens the session before the response has finished. Otherwise the listener does.
      for (const path of ['/', '/logout']) await visit(`${path}?listen=1`)
      const needsToken = !('guarantee' in config)
      await expect.poll(() => listeners.length).toBe(2)
      expect(listeners).toEqual([needsToken, needsToken])
    })
  })

  test("leaves the page's own reads on the replica until a save has written", async () => {
    const { visit, writes } = await signIn(cluster())

    expect(await visit('/save')).toEqual({ during: 'replica-1', callsBackInSession: true, after: 'primary' })
    expect(writes[0]).toMatchObject({ reason: 'may-write' })
    expect(await visit('/')).toMatchObject({ name: 'cy' })
  })

  test('does not bring back an expired login', async () => {
    const { visit } = await signIn(cluster())

    await visit('/expire')

    expect(await visit('/')).not.toHaveProperty('name')
  })
}
