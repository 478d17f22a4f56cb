/** The example with logins in the database: two processes of it, on replicas that are 300 ms behind. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import loginStore from 'connect-pg-simple'
import express from 'express'
import login from 'express-session'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { createApp } from '../../examples/express-session.ts'
import { readYourWrites } from '../../src/http/express.ts'
import type { Events } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { configOf, openWaiting, SECRET, until } from '../support/database.ts'
import { Browser } from './browser.ts'

interface Page {
  readonly user: string | null
  readonly photos: readonly { readonly caption: string }[]
}

const LAG_MS = 300
const TABLE = join(dirname(createRequire(import.meta.url).resolve('connect-pg-simple')), 'table.sql')

let cluster: Cluster
let apps: Awaited<ReturnType<typeof createApp>>[]
const open = () => new Browser(apps.map(({ url }) => url))

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', readFileSync(TABLE, 'utf8').replace(/;[^;]*$/, ''))
  await cluster.query(
    'primary',
    'create table photos (id int generated always as identity primary key, author text, caption text)',
  )
  await cluster.caughtUp()
  for (const name of cluster.replicas) await cluster.lag(name, LAG_MS)
  const config = configOf(cluster, { waitForCatalog: true })
  apps = await Promise.all([createApp(config), createApp(config)])
})
afterAll(async () => {
  for (const app of apps ?? []) await app.close()
  await cluster?.close()
})

/** What was published while `work` ran: the nodes that reads went to, and warnings. */
async function heardDuring(work: () => Promise<void>) {
  const heard = { nodes: [] as string[], warnings: [] as string[] }
  const onRead = (message: unknown) => void heard.nodes.push((message as Events['tidemark:read']).node)
  const onWarning = (message: unknown) => void heard.warnings.push((message as Events['tidemark:warning']).message)
  subscribe('tidemark:read', onRead)
  subscribe('tidemark:warning', onWarning)
  try {
    await work()
  } finally {
    unsubscribe('tidemark:read', onRead)
    unsubscribe('tidemark:warning', onWarning)
  }
  return heard
}

test('who has just logged in, or out, is so at the next request, in any process', async () => {
  const browser = open()
  const pages: (string | null)[] = []
  const { warnings } = await heardDuring(async () => {
    for (let round = 0; round < 5; round++) {
      for (const path of ['/login', '/logout']) pages.push(((await browser.post(path, { name: 'ann' })) as Page).user)
    }
  })
  expect(pages).toEqual(Array.from({ length: 5 }, () => ['ann', null]).flat())
  expect(warnings).toEqual([])
})

test("the manual's usual setup logs no warning, offloads the page, and ends a revoked login at once", async () => {
  const warnings: string[] = []
  await using db = await openWaiting(cluster, { name: 'usual', logger: { warn: line => warnings.push(line) } })
  const store = new (loginStore(login))({ pool: db.pool, disableTouch: true, pruneSessionInterval: false })
  const server = express()
    .use(login({ store, secret: SECRET, resave: false, saveUninitialized: false }))
    .use(readYourWrites(db, { user: req => req.session.user }))
    .post('/', (req, res) => {
      req.session.user = 'grace'
      res.end()
    })
    .get('/', async (req, res) => {
      await db.pool.query('select from photos')
      res.json({ user: req.session.user ?? null, node: db.currentSession?.lastOutcome?.node })
    })
    .listen(0, '127.0.0.1')
  onTestFinished(() => void server.close().closeAllConnections())
  await once(server, 'listening')

  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  const { headers } = await fetch(url, { method: 'POST' })
  const cookie = headers
    .getSetCookie()
    .map(each => each.split(';')[0])
    .join('; ')
  const page = async () => (await fetch(url, { headers: { cookie } })).json()
  await expect.poll(page).toEqual({ user: 'grace', node: expect.stringMatching(/^replica/) })
  expect(warnings.filter(line => /session|token/.test(line))).toEqual([])

  for (const name of cluster.replicas) await cluster.pause(name)
  onTestFinished(async () => void (await Promise.all(cluster.replicas.map(name => cluster.resume(name)))))
  await cluster.query('primary', "delete from session where sess->>'user' = 'grace'")
  expect(await page()).toMatchObject({ user: null })
})

test('pages of a logged-in user, and the login itself, are read from replicas, also without a primary', async () => {
  const browser = open()
  await browser.post('/login', { name: 'bob' })
  const visitTwice = async () => {
    for (const _ of apps) await browser.get('/me')
  }
  const { photos } = (await browser.post('/photos', { caption: 'Low tide' })) as Page
  expect(photos).toHaveLength(1)
  // The replicas have the user's photo and login, and both processes know.
  await until(async () => !(await heardDuring(visitTwice)).nodes.includes('primary'), 'replicas serve the pages')

  const visit = async () => {
    for (let round = 0; round < 10; round++) expect(await browser.get('/me')).toMatchObject({ user: 'bob', photos })
  }
  const well = await heardDuring(visit)
  expect(well.nodes).toHaveLength(20)
  expect(well.nodes).not.toContain('primary')
  expect(well.warnings).toEqual([])

  await cluster.stop('primary')
  const { nodes } = await heardDuring(visit)
  expect(nodes).toHaveLength(20)
})
