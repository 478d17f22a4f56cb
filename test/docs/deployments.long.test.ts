/** The manual's steps for deployments. Each database object stands for one process of a rolling deployment. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import express from 'express'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { postgresTokenStore, type Tidemark, type TidemarkConfig, tidemark } from '../../src/engines/postgres/index.ts'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { configOf, openWaiting } from '../support/database.ts'
import { PROJECT } from './compiled-blocks.ts'
import { listen } from './two-pools/guide.ts'

const REPLICA = 'replica-1'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (author text, n int)')
  await cluster.caughtUp()
})
afterEach(() => cluster.resume(REPLICA))
afterAll(() => cluster?.close())

async function deploy(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  // A store that a busy machine delays would lose its trust, and the controls would miss nothing.
  const db = await openWaiting(cluster, { storeTimeoutMs: 20_000, ...config })
  onTestFinished(() => db.close())
  return db
}

/** Like an API client, the user never brings a token. */
const save = (db: Tidemark, user: string, n: number) =>
  db.session(undefined, { user }).query('INSERT INTO notes VALUES ($1, $2)', [user, n])

async function look(db: Tidemark, user: string) {
  const session = db.session(undefined, { user })
  const { rows } = await session.query<{ n: number }>('SELECT max(n) AS n FROM notes WHERE author = $1', [user])
  return { n: rows[0]!.n, node: session.lastOutcome!.node }
}

async function catchUpAndPause(): Promise<void> {
  await cluster.resume(REPLICA)
  await cluster.caughtUp()
  await cluster.pause(REPLICA)
}

describe('adding a token store', () => {
  const store = postgresTokenStore()

  /** Afterwards the store and the replica have the user's note 1, and lack note 2. */
  async function writeThroughBoth(fresh: Tidemark, old: Tidemark, user: string): Promise<void> {
    await save(fresh, user, 1)
    expect((await look(old, user)).n).toBe(1)
    await catchUpAndPause()
    await save(old, user, 2)
  }

  test('by the three steps misses no write, and moves the reads to the replica', async () => {
    const [old, off] = [await deploy(), await deploy({ store, useReplicas: false })]
    await cluster.pause(REPLICA)
    await writeThroughBoth(off, old, 'ann')
    for (const db of [old, off]) expect((await look(db, 'ann')).n).toBe(2)

    await old.close()
    await catchUpAndPause()

    const on = await deploy({ store })
    await save(on, 'somebody else', 1)
    expect((await look(on, 'ann')).n).toBe(2)
    await expect.poll(() => look(on, 'ann')).toEqual({ n: 2, node: REPLICA })
    await save(off, 'ann', 3)
    expect(await look(on, 'ann')).toEqual({ n: 3, node: 'primary' })
  })

  test('control: with replicas on, it misses a write', async () => {
    const [old, on] = [await deploy(), await deploy({ store })]
    await writeThroughBoth(on, old, 'bob')
    await expect.poll(() => look(on, 'bob')).toEqual({ n: 1, node: REPLICA })
  })

  test('control: without the wait for the replica, it misses a write', async () => {
    const [old, off] = [await deploy(), await deploy({ store, useReplicas: false })]
    await writeThroughBoth(off, old, 'cy')
    await old.close()
    const on = await deploy({ store })
    await expect.poll(() => look(on, 'cy')).toEqual({ n: 1, node: REPLICA })
  })
})

describe('changing the mode', () => {
  /** A process without `guarantee`, which has a secret only if `hasSecret`. */
  async function deployDefault(hasSecret: boolean, config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
    const { guarantee: _, secret, ...common } = configOf(cluster, { waitForCatalog: true, storeTimeoutMs: 20_000, ...config })
    const db = await tidemark({ ...common, ...(hasSecret && { secret }) })
    onTestFinished(() => db.close())
    return db
  }

  /** Resolves to whether a browser that saves a note through one process finds it through the other. */
  async function findsOwnNote(writer: Tidemark, reader: Tidemark): Promise<boolean> {
    const author = randomUUID()
    const app = (db: Tidemark, text: string) =>
      express().use(readYourWrites(db), async (_, res) => void res.json((await db.pool.query(text, [author])).rowCount))
    const saving = await listen(app(writer, 'INSERT INTO notes VALUES ($1, 1)'))
    const reading = await listen(app(reader, 'SELECT FROM notes WHERE author = $1'))

    await catchUpAndPause()
    const { headers } = await fetch(saving, { method: 'POST' })
    const cookies = headers.getSetCookie().map(line => line.split(';')[0])
    return (await (await fetch(reading, { headers: { cookie: cookies.join('; ') } })).json()) === 1
  }

  test('sessions see the writes of the default only if it has the secret', async () => {
    const [sessions, staged, plain] = [await deploy(), await deployDefault(true), await deployDefault(false)]

    await expect.poll(() => findsOwnNote(plain, sessions)).toBe(false)
    expect(await findsOwnNote(staged, sessions)).toBe(true)
    expect(await findsOwnNote(sessions, staged)).toBe(true)
  })

  test('commit wait sees the writes of the default only if it has commitWaitMs', async () => {
    const commitWaitMs = 1_000
    const waiting = await deploy({ guarantee: 'commit-wait', commitWaitMs })
    const [staged, plain] = [await deployDefault(false, { commitWaitMs }), await deployDefault(false)]

    await expect.poll(() => findsOwnNote(plain, waiting)).toBe(false)
    expect(await findsOwnNote(staged, waiting)).toBe(true)
    expect(await findsOwnNote(waiting, staged)).toBe(true)
  })

  test('the default with a store records the writes that sessions rely on', async () => {
    const store = postgresTokenStore({ table: 'staged' })
    const [sessions, staged] = [await deploy({ store }), await deployDefault(true, { store })]
    await save(sessions, 'fay', 1)
    await catchUpAndPause()
    await save(sessions, 'somebody else', 1)
    await expect.poll(() => look(sessions, 'fay')).toEqual({ n: 1, node: REPLICA })

    await save(staged, 'fay', 2)

    expect(await look(sessions, 'fay')).toEqual({ n: 2, node: 'primary' })
  })
})

test('a session misses a write under commit wait, unless its replicas are off or have caught up', async () => {
  const [on, off] = [await deploy(), await deploy({ useReplicas: false })]
  const waiting = await deploy({ guarantee: 'commit-wait', useReplicas: false })
  const browser = on.session()
  await browser.query("INSERT INTO notes VALUES ('eve', 1)")
  async function lookWithOldToken(db: Tidemark) {
    const session = db.session(browser.token())
    const { rows } = await session.query<{ n: number }>("SELECT max(n) AS n FROM notes WHERE author = 'eve'")
    return { n: rows[0]!.n, node: session.lastOutcome!.node }
  }

  await catchUpAndPause()
  await save(waiting, 'eve', 2)
  await expect.poll(() => lookWithOldToken(on)).toEqual({ n: 1, node: REPLICA })
  expect(await lookWithOldToken(off)).toEqual({ n: 2, node: 'primary' })

  await catchUpAndPause()
  await expect.poll(() => lookWithOldToken(on)).toEqual({ n: 2, node: REPLICA })
})

test("a rotated user name keeps the replica and the store's table, and the old user can be dropped", async () => {
  const page = readFileSync(join(PROJECT, 'docs', 'operation', 'deployments.md'), 'utf8')
  const creation = /## Rotate a user name.*?```sql\n(.*?)```/s.exec(page)![1]!
  await cluster.query('primary', 'CREATE ROLE app; GRANT ALL ON notes TO app; GRANT CREATE ON SCHEMA public TO app')
  await cluster.query('primary', grantsFor(['app']))

  async function deployAs(username: string): Promise<Tidemark> {
    const password = `password-of-${username}`
    await cluster.query('primary', creation.replaceAll('{{name}}', username).replaceAll('{{password}}', password))
    await cluster.caughtUp()
    const urlOf = (name: string) => Object.assign(new URL(cluster.url(name)), { username, password }).href
    return deploy({
      nodes: cluster.nodes.map(name => ({ name, url: urlOf(name) })),
      store: postgresTokenStore({ table: 'leased' }),
    })
  }

  const old = await deployAs('lease-1')
  await save(old, 'dee', 1)
  const fresh = await deployAs('lease-2')
  await cluster.pause(REPLICA)
  await save(old, 'dee', 2)
  expect(await look(fresh, 'dee')).toEqual({ n: 2, node: 'primary' })

  await old.close()
  await catchUpAndPause()
  // The replica lacks this commit, so only the store can let it serve.
  await cluster.query('primary', 'DROP ROLE "lease-1"')
  await expect.poll(() => look(fresh, 'dee')).toEqual({ n: 2, node: REPLICA })
})
