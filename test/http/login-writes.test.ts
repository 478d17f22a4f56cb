/** How often a login is written, by the real express-session and connect-pg-simple, on a real server that counts. */
import { readFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import loginStore from 'connect-pg-simple'
import express from 'express'
import login from 'express-session'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase } from '../support/database.ts'
import { Jar, send } from './fixtures.ts'

declare module 'express-session' {
  interface SessionData {
    name: string
  }
}

const TABLE = join(dirname(createRequire(import.meta.url).resolve('connect-pg-simple')), 'table.sql')
const COUNTED = `
  create table saves (id serial, sess json, expire timestamp, at timestamp default localtimestamp);
  create function count_save() returns trigger language plpgsql as
    $$ begin insert into saves (sess, expire) values (new.sess, new.expire); return null; end $$;
  create trigger count_saves after insert or update on session for each row execute function count_save()`
const HOUR_MS = 3_600_000

let cluster: Cluster
let db: Tidemark
let store: login.Store & { close(): void }
let server: Server
let origin: string
let jar: Jar

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  for (const sql of [readFileSync(TABLE, 'utf8').replace(/;[^;]*$/, ''), COUNTED]) await cluster.query('primary', sql)
  db = await openDatabase(cluster)
  store = new (loginStore(login))({ pool: db.pool, disableTouch: true })
  const app = express().use(readYourWrites(db))
  app.use(login({ store, secret: 'a secret', resave: false, saveUninitialized: false, cookie: { maxAge: HOUR_MS } }))
  app.use(readYourWrites(db, { user: req => req.session.name }))
  const regenerated = (req: express.Request) =>
    new Promise<void>((resolve, reject) => {
      req.session.regenerate(error => (error ? reject(error) : resolve()))
    })
  const saved = (req: express.Request) =>
    new Promise<void>((resolve, reject) => {
      req.session.save(error => (error ? reject(error) : resolve()))
    })

  app.post('/first', (req, res) => {
    req.session.name = 'ann'
    res.redirect(303, '/')
  })
  app.post('/renamed', (req, res) => {
    req.session.name = 'bob'
    res.redirect(303, '/')
  })
  app.post('/regenerated', async (req, res) => {
    await regenerated(req)
    req.session.name = 'ann'
    res.redirect(303, '/')
  })
  app.post('/saved', async (req, res) => {
    await regenerated(req)
    req.session.name = 'ann'
    await saved(req)
    res.redirect(303, '/')
  })
  // Passport's `req.logIn` saves by itself; what the application does for "remember me" comes after that.
  app.post('/remembered', async (req, res) => {
    await regenerated(req)
    req.session.name = 'ann'
    await saved(req)
    req.session.cookie.maxAge = 100 * HOUR_MS
    res.redirect(303, '/')
  })
  app.post('/renamed-later', async (req, res) => {
    await regenerated(req)
    req.session.name = 'ann'
    await saved(req)
    req.session.name = 'bob'
    res.redirect(303, '/')
  })
  app.get('/', (req, res) => void res.json(req.session.name ?? null))
  server = createServer(app)
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})
afterAll(async () => {
  server?.close()
  server?.closeAllConnections()
  store?.close()
  await db?.close()
  await cluster?.close()
})
beforeEach(async () => {
  jar = new Jar()
  await cluster.query('primary', 'truncate saves')
})

/** express-session ends a response when the login is saved. So nothing is written after the answer. */
async function visit(method: string, path: string) {
  const answer = await send(origin, method, path, jar.headers)
  jar.take(answer)
  return answer.body
}

/** The logins as they were written, in that order. */
function saves() {
  return cluster.query<{ name: string; hours: number }>(
    'primary',
    "select sess->>'name' as name, round(extract(epoch from expire - at) / 3600)::int as hours from saves order by id",
  )
}

test.each([
  ['of a new visitor', '/first'],
  ['with a new id', '/regenerated'],
  ['that the application saves itself', '/saved'],
])('a login %s is written once', async (_, path) => {
  await visit('POST', path)
  expect(await saves()).toHaveLength(1)
  expect(await visit('GET', '/')).toBe('"ann"')
  expect(await saves()).toHaveLength(1)
  // The same again, for a user who has a login.
  await visit('POST', path)
  expect(await visit('GET', '/')).toBe('"ann"')
  expect(await saves()).toHaveLength(path === '/first' ? 1 : 2)
})

test('a change after a login was saved is written, too: its content or its lifetime', async () => {
  await visit('POST', '/renamed-later')
  expect(await saves()).toMatchObject([{ name: 'ann' }, { name: 'bob' }])
  await cluster.query('primary', 'truncate saves')
  await visit('POST', '/remembered')
  expect(await saves()).toMatchObject([{ hours: 1 }, { hours: 100 }])
})

test('a change prolongs a login that is not touched', async () => {
  await visit('POST', '/first')
  // As if that had been ten hours ago, and a login lasted eleven.
  const eleven = { originalMaxAge: 11 * HOUR_MS, expires: new Date(Date.now() + HOUR_MS), httpOnly: true, path: '/' }
  const aged = "update session set sess = jsonb_set(sess::jsonb, '{cookie}', $1::jsonb)"
  await cluster.query('primary', aged, [JSON.stringify(eleven)])
  await cluster.query('primary', 'truncate saves')
  await visit('POST', '/renamed')
  expect(await saves()).toEqual([{ name: 'bob', hours: 11 }])
})
