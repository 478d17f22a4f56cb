/**
 * The main promises on real PostgreSQL, once each. The long tests have the details. The tour goes on in `pool/client`,
 * `proxy/in-process`, `orm/attach` and `cli/command-line`.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../src/engines/postgres/index.ts'
import { readYourWrites } from '../src/http/express.ts'
import { type Cluster, startCluster } from '../src/testing/index.ts'
import { Jar, send } from './http/fixtures.ts'
import { openDatabase, until } from './support/database.ts'
import { onReplica, whilePaused } from './support/replicas.ts'

const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT pg_is_in_recovery() AS replica FROM notes WHERE body = $1'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startWithNotes()
})
afterAll(() => cluster?.close())

async function startWithNotes(): Promise<Cluster> {
  const started = await startCluster({ replicas: 1 })
  await started.query('primary', 'CREATE TABLE notes (body text)')
  await started.caughtUp()
  return started
}

async function serve(db: Tidemark): Promise<string> {
  const app = express().use(readYourWrites(db))
  app.post('/:body', async (req, res) => void res.json((await db.pool.query(SAVE, [req.params.body])).rowCount))
  app.get('/:body', async (req, res) => void res.json((await db.pool.query(FIND, [req.params.body])).rows))

  const server = app.listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

test('sessions over HTTP: an author reads their write, while visitors stay on the replica', async () => {
  await using db = await openDatabase(cluster)
  const origin = await serve(db)
  const page = async (jar: Jar) => JSON.parse((await send(origin, 'GET', '/posted', jar.headers)).body)
  const author = new Jar()

  await whilePaused(cluster, async () => {
    author.take(await send(origin, 'POST', '/posted'))

    expect(await onReplica(() => page(new Jar()))).toEqual([])
    expect(await page(author)).toEqual([{ replica: false }])
  })

  await expect.poll(() => page(author)).toEqual([{ replica: true }])
})

test('commit wait: another instance reads a write without a token', async () => {
  await using writer = await openDatabase(cluster, { name: 'writer', guarantee: 'commit-wait' })
  await using reader = await openDatabase(cluster, { name: 'reader', guarantee: 'commit-wait' })
  const find = async (body: string) => (await reader.session().query(FIND, [body])).rows

  await writer.pool.query(SAVE, ['replicated'])
  expect(await find('replicated')).toHaveLength(1)
  await expect.poll(() => find('replicated')).toEqual([{ replica: true }])

  await whilePaused(cluster, async () => {
    await writer.pool.query(SAVE, ['held back'])

    expect(await find('held back')).toEqual([{ replica: false }])
    expect(await cluster.query('replica-1', FIND, ['held back'])).toEqual([])
  })
})

test('failover: writes go to the promoted replica, and only a lost write is reported', async () => {
  await using failing = await startWithNotes()
  await using db = await openDatabase(failing)
  const [lucky, unlucky] = [db.session(), db.session()]
  await lucky.query(SAVE, ['kept'])
  await failing.caughtUp()
  await failing.stop('replica-1')
  await unlucky.query(SAVE, ['lost'])

  await failing.kill('primary')
  await failing.start('replica-1')
  await failing.promote('replica-1')
  await until(async () => {
    await db.wake()
    return db.status().some(({ node, role, usable }) => node === 'replica-1' && role === 'primary' && usable)
  }, 'the promotion is noticed')

  expect((await lucky.query(FIND, ['kept'])).rowCount).toBe(1)
  expect(lucky.lastOutcome).toMatchObject({ possiblyLost: false })
  expect((await unlucky.query(FIND, ['lost'])).rowCount).toBe(0)
  expect(unlucky.lastOutcome).toMatchObject({ possiblyLost: true })
  expect((await lucky.query(SAVE, ['afterwards'])).rowCount).toBe(1)
})
