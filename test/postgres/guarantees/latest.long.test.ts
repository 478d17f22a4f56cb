/**
 * The guarantee `latest`: a read sees every commit that was acknowledged before it began, whoever wrote it. The writes here
 * come from connections that Tidemark knows nothing of.
 */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { PostgresNode } from '../../../src/engines/postgres/connections/postgres-node.ts'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { fencedCache, memoryCacheStore, type Outcome, primary, replica, sessionCache, wait } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, until, warm } from '../../support/database.ts'
import { inside } from '../../support/inside.ts'

const READ = 'SELECT n FROM counter'
/** Waits for a replica however busy the machine is. */
const PATIENT = [replica(), wait({ budgetMs: 20_000 }), primary()]

let cluster: Cluster
let outsider: pg.Client
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'CREATE TABLE counter AS SELECT 0 AS n; CREATE TABLE other (n int)')
  outsider = await connect()
  await cluster.caughtUp()
})
afterEach(async () => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
  await cluster.resume('replica-1')
  await catchUp()
})
afterAll(async () => {
  await outsider?.end()
  await cluster?.close()
})

/** A commit flushes the log. Without one the replica would wait for the next flush. */
async function catchUp(): Promise<void> {
  await outsider.query('INSERT INTO other VALUES (1)')
  await cluster.caughtUp()
}

async function connect(): Promise<pg.Client> {
  const client = new pg.Client(cluster.url('primary'))
  await client.connect()
  return client
}

async function open(config: Partial<TidemarkConfig> = {}) {
  const db = await openDatabase(cluster, { guarantee: 'latest', secret: undefined, ...config })
  await warm(db, READ)
  const outcomes: Outcome[] = []
  const note = (outcome: unknown) => outcomes.push(outcome as Outcome)
  subscribe('tidemark:read', note)
  onTestFinished(async () => {
    unsubscribe('tidemark:read', note)
    await db.close()
  })
  return { db, last: () => outcomes.at(-1) }
}

const count = async (): Promise<number> => (await outsider.query('UPDATE counter SET n = n + 1 RETURNING n')).rows[0].n
const nOf = async (result: Promise<pg.QueryResult>): Promise<number> => (await result).rows[0].n

async function onClient(db: Tidemark, work: (client: pg.PoolClient) => Promise<number>): Promise<number> {
  const client = await db.pool.connect()
  try {
    return await work(client)
  } finally {
    client.release()
  }
}

const WAYS: Record<string, (db: Tidemark) => Promise<number>> = {
  'pool.query': db => nOf(db.pool.query(READ)),
  'a session': db => db.session().run(() => nOf(db.pool.query(READ))),
  'a session of a user without a token': db => nOf(db.session(undefined, { user: 'ann' }).query(READ)),
  'a checked-out client': db => onClient(db, client => nOf(client.query(READ))),
  'a read-only transaction': db =>
    onClient(db, async client => {
      await client.query('BEGIN READ ONLY')
      const n = await nOf(client.query(READ))
      await client.query('COMMIT')
      return n
    }),
  'a cursor': db =>
    onClient(db, async client => {
      const { default: Cursor } = await import('pg-cursor')
      const cursor = client.query(new Cursor(READ))
      const [row] = await cursor.read(2)
      await cursor.close()
      return (row as { n: number }).n
    }),
}

describe('a read sees the commit of an outsider', () => {
  test.each(Object.keys(WAYS))('by %s: on the primary while the replica lacks it, then on the replica', async way => {
    const { db, last } = await open()
    await cluster.pause('replica-1')
    const n = await count()
    expect(await WAYS[way]!(db)).toBe(n)
    expect(last()).toMatchObject({ node: 'primary', guarantee: 'latest', fallback: 'behind' })
    expect(await nOf(db.eventual.query(READ))).toBeLessThan(n)
    await cluster.resume('replica-1')
    await until(async () => {
      expect(await WAYS[way]!(db)).toBe(n)
      return last()?.node === 'replica-1'
    }, 'the replica serves')
    expect(last()?.guarantee).toBe('latest')
  })

  test('if one session, one read, or a session for a time requests it', async () => {
    const { db, last } = await open({ guarantee: 'read-your-writes' })
    await cluster.pause('replica-1')
    const n = await count()
    const session = db.session()
    expect(await nOf(db.session(undefined, { guarantee: 'latest' }).query(READ))).toBe(n)
    expect(await nOf(session.query(READ, [], { guarantee: 'latest' }))).toBe(n)
    expect(await nOf(db.eventual.query(READ, [], { guarantee: 'latest' }))).toBe(n)
    expect(await nOf(session.transaction(tx => tx.query(READ), { readOnly: true, guarantee: 'latest' }))).toBe(n)
    expect(await nOf(session.query(READ))).toBeLessThan(n)
    inside(session).clientTokens.expectLateWrites(600_000)
    expect(await nOf(session.fork().query(READ))).toBe(n)
    expect(last()?.guarantee).toBe('latest')
  })

  test('also an asynchronous one, which is not on disk yet', async () => {
    const { db } = await open()
    await outsider.query('SET synchronous_commit = off')
    onTestFinished(async () => void (await outsider.query('RESET synchronous_commit')))
    for (let round = 0; round < 10; round++) {
      const n = await count()
      expect(await nOf(db.pool.query(READ))).toBe(n)
    }
  })

  test('although the session cache and the shared cache have an older value', async () => {
    const { db } = await open({ ladder: PATIENT })
    const session = db.session()
    await cluster.pause('replica-1')
    await session.query('UPDATE counter SET n = n + 1 RETURNING n', [], { cache: 'n' })
    const n = await count()
    expect(await nOf(session.query(READ, [], { cache: 'n', ladder: [sessionCache(), primary()] }))).toBe(n)

    await cluster.resume('replica-1')
    const cache = fencedCache(memoryCacheStore())
    let loads = 0
    const cached = () => cache.get(db.session(), 'n', own => nOf(own.query(READ)).finally(() => loads++))
    await until(async () => loads === (await cached().then(() => loads)), 'the cache serves')
    const next = await count()
    expect(await cached()).toBe(next)
  })
})

describe('a read-only transaction on a replica', () => {
  async function begun(text: string) {
    const { db, last } = await open({ ladder: PATIENT })
    await db.pool.query(READ)
    await catchUp()
    // A ladder of its own asks for replicas, also for a transaction that cannot move.
    const session = db.session(undefined, { ladder: PATIENT })
    const client = await session.pool.connect()
    onTestFinished(() => client.release())
    await client.query(text)
    expect(session.lastOutcome?.node).toBe('replica-1')
    return { client, last }
  }

  test('moves to the primary if its first read comes after a commit that the replica lacks', async () => {
    const { client } = await begun('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY')
    await cluster.pause('replica-1')
    const n = await count()
    expect(await nOf(client.query(READ))).toBe(n)
  })

  test('moves to the primary before a later read that its replica is too old for', async () => {
    const { client, last } = await begun('BEGIN READ ONLY')
    await client.query(READ)
    await cluster.pause('replica-1')
    const n = await count()
    expect(await nOf(client.query(READ))).toBe(n)
    expect(last()).toMatchObject({ node: 'primary', guarantee: 'latest', fallback: 'behind', reason: 'behind' })
  })

  test.each([
    ['DECLARE takes a snapshot', 'BEGIN READ ONLY', [], [`DECLARE k CURSOR FOR ${READ}`, 'FETCH ALL k']],
    ['SHOW takes none', 'BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY', ['SHOW timezone'], [READ]],
  ])('sees the latest commit: %s', async (_, begin, before, after) => {
    const { client } = await begun(begin)
    for (const text of before) await client.query(text)
    await cluster.pause('replica-1')
    const n = await count()
    for (const text of after.slice(0, -1)) await client.query(text)
    expect(await nOf(client.query(after.at(-1)!))).toBe(n)
  })

  test('does not wait if it keeps its first snapshot', async () => {
    const { client } = await begun('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY')
    const first = await nOf(client.query(READ))
    await cluster.pause('replica-1')
    await count()
    expect(await nOf(client.query(READ))).toBe(first)
  })
})

describe('the query for the primary', () => {
  test('leaves the replica its reads beside an open transaction that writes', async () => {
    const { db, last } = await open({ ladder: PATIENT })
    const writer = await connect()
    onTestFinished(() => writer.end())
    await catchUp()
    await db.pool.query(READ)
    await cluster.pause('replica-1')
    await writer.query('BEGIN; INSERT INTO other VALUES (1)')
    await db.eventual.query(READ, [], { guarantee: 'latest', ladder: [replica(), primary()] })
    expect(last()).toMatchObject({ node: 'replica-1', guarantee: 'latest' })
  })

  test('is shared by reads that arrive together, and never joined after it was sent', async () => {
    const { db } = await open()
    await cluster.pause('replica-1')
    const { latest } = PostgresNode.prototype
    let answered = false
    let letThrough = () => {}
    const held = new Promise<void>(resolve => {
      letThrough = resolve
    })
    const queries = vi.spyOn(PostgresNode.prototype, 'latest').mockImplementation(async function (this: PostgresNode, ...args) {
      const answer = await latest.apply(this, args)
      answered = true
      await held
      return answer
    })
    const early = Promise.all(Array.from({ length: 20 }, () => db.pool.query(READ)))
    await until(() => answered, 'the primary has answered')
    const n = await count()
    const late = Promise.all(Array.from({ length: 20 }, () => nOf(db.pool.query(READ))))
    await new Promise(setImmediate)
    letThrough()
    expect(await late).toEqual(Array(20).fill(n))
    await early
    expect(queries).toHaveBeenCalledTimes(2)
  })

  test('is not sent when no replica could serve anyway', async () => {
    const { db, last } = await open({ ladder: [replica(), primary()] })
    const queries = vi.spyOn(PostgresNode.prototype, 'latest')
    await db.eventual.query(READ, [], { guarantee: 'latest', ladder: [primary()] })
    expect(queries).toHaveBeenCalledTimes(0)
    await cluster.pause('replica-1')
    await count()
    for (let round = 0; round < 5; round++) await db.pool.query(READ)
    expect(queries).toHaveBeenCalledTimes(1)
    expect(last()).toMatchObject({ node: 'primary', guarantee: 'latest', fallback: 'behind' })
  })

  test('may fail: then the primary serves, and one line says why', async () => {
    const lines: string[] = []
    const { db, last } = await open({ logger: { warn: line => lines.push(line) } })
    vi.spyOn(PostgresNode.prototype, 'latest').mockRejectedValue(new Error('too many connections'))
    for (let round = 0; round < 3; round++) await db.pool.query(READ)
    expect(last()).toMatchObject({ node: 'primary', guarantee: 'latest', fallback: 'uncertain' })
    await until(() => lines.length > 0, 'the failure is logged')
    expect(lines).toEqual([expect.stringContaining('too many connections')])
  })

  test('holds up no read while it keeps failing, and is used again once it works', async () => {
    // The monitor takes the only connection that this user may have.
    await outsider.query("CREATE USER watcher PASSWORD 'secret' IN ROLE pg_monitor CONNECTION LIMIT 1")
    await cluster.caughtUp()
    const monitor = { user: 'watcher', password: 'secret' }
    const { db, last } = await open({ monitor, ladder: PATIENT, logger: { warn() {} } })
    for (let round = 0; round < 2; round++) await db.pool.query(READ)
    expect(last()).toMatchObject({ node: 'primary', fallback: 'uncertain' })

    // A full pooler does not refuse a query, but lets it wait.
    const { latest } = PostgresNode.prototype
    let letThrough = () => {}
    const held = new Promise<void>(resolve => {
      letThrough = resolve
    })
    onTestFinished(letThrough)
    vi.spyOn(PostgresNode.prototype, 'latest').mockImplementation(function (this: PostgresNode, ...args) {
      return held.then(() => latest.apply(this, args))
    })
    const n = await count()
    expect(await nOf(db.pool.query(READ))).toBe(n)

    await outsider.query('ALTER USER watcher CONNECTION LIMIT -1')
    letThrough()
    await until(() => db.pool.query(READ).then(() => last()?.node === 'replica-1'), 'the replica serves again')
  })
})

test('no secret is needed, until a session relies on tokens', async () => {
  vi.stubEnv('NODE_ENV', 'production')
  const { db } = await open()
  const session = db.session()
  await session.query('INSERT INTO other VALUES (1)')
  expect(session.changed).toBe(false)
  expect(() => db.session(undefined, { guarantee: 'read-your-writes' })).toThrow(/no secret/)
})
