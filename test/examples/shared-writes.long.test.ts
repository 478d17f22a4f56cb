/** The lines of "Writes that other users must see" in docs/recipes/jobs.md. Bob reads in another process, whose replica is paused. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import express from 'express'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { postgresTokenStore, type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { NEVER_STUCK, SECRET } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'

let cluster: Cluster
let db: Tidemark
let web: Tidemark
let server: Server
let id = 0

function open(): Promise<Tidemark> {
  const patient = { ...NEVER_STUCK, storeTimeoutMs: PATIENCE_MS, pollTimeoutMs: PATIENCE_MS, logger: { warn() {} } }
  const servers = { primary: cluster.url('primary'), replicas: cluster.url('replica-1') }
  return tidemark({ ...patient, ...servers, guarantee: 'read-your-writes', secret: SECRET, store: postgresTokenStore() })
}

function serve(db: Tidemark): Server {
  const app = express().use(readYourWrites(db, { user: req => req.get('x-user') }))
  app.get('/documents/:id', async (req, res) => {
    await db.currentSession?.includeWritesTo(`document:${req.params.id}`)
    res.json((await db.pool.query('SELECT * FROM documents WHERE id = $1', [req.params.id])).rows)
  })
  return app.listen(0, '127.0.0.1')
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE documents (id int PRIMARY KEY)')
  await cluster.caughtUp()
  db = await open()
  web = await open()
  server = serve(web)
  await once(server, 'listening')
})
afterAll(async () => {
  server?.close().closeAllConnections()
  await Promise.all([db?.close(), web?.close()])
  await cluster?.close()
})

async function bobFinds(headers: Record<string, string> = {}): Promise<boolean> {
  const { port } = server.address() as AddressInfo
  const response = await fetch(`http://127.0.0.1:${port}/documents/${id}`, { headers: { 'x-user': 'bob', ...headers } })
  return ((await response.json()) as unknown[]).length === 1
}

const save = () => db.pool.query('INSERT INTO documents VALUES ($1)', [id])

// The control: Bob misses a write that is not shared. It also leaves the store with the next document's key.
beforeEach(async () => {
  id++
  async function isMissed(): Promise<boolean> {
    await db.background.run(save)
    const isFound = await bobFinds()
    await cluster.query('primary', `DELETE FROM documents WHERE id = ${id}`)
    return !isFound
  }
  await until(() => whilePaused(cluster, isMissed), 'Bob reads from the replica')

  await cluster.pause('replica-1')
  return () => cluster.resume('replica-1').then(() => cluster.caughtUp())
})

test('a worker imports for Bob', async () => {
  const [user, work] = ['bob', save]
  await db.session(undefined, { user, guarantee: 'latest' }).run(work)
  expect(await bobFinds()).toBe(true)
})

test('Ann invites Bob inside a transaction', async () => {
  const ids = ['bob']
  const ann = db.session(undefined, { user: 'ann' })
  await ann.run(() =>
    ann.transaction(async transaction => {
      await db.shareWrites({ users: ids })
      await transaction.query('INSERT INTO documents VALUES ($1)', [id])
    }),
  )
  expect(await bobFinds()).toBe(true)
})

test('Ann sends Bob a link', async () => {
  await db.session(undefined, { user: 'ann' }).run(async () => {
    await db.pool.query('INSERT INTO documents VALUES ($1)', [id])
    await db.shareWrites({ objects: [`document:${id}`] })
  })
  expect(await bobFinds()).toBe(true)
})

test("Bob's client returns the token of Ann's event", async () => {
  const event = await db.session(undefined, { user: 'ann' }).run(async () => {
    await save()
    return { token: db.currentSession?.token() }
  })
  expect(await bobFinds({ 'Tidemark-Token': event.token! })).toBe(true)
})

test("the guide's table has only calls that run here", () => {
  const guide = readFileSync(new URL('../../docs/recipes/jobs.md', import.meta.url), 'utf8')
  const calls = [...guide.matchAll(/^\|.*?`((?:await )?db\.[^`]+)`/gm)].map(([, call]) => call!)

  expect(calls).toHaveLength(3)
  for (const call of calls) expect(readFileSync(new URL(import.meta.url), 'utf8')).toContain(call)
})
