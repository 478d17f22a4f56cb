/**
 * Commit wait between two instances that share nothing. The replica is paused while the writer works. So the reader sees
 * a write only if its answer was held until the reader's positions had become too old.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express from 'express'
import pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../../src/http/express.ts'
import { COMMITTED, ConfigurationError } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { slowClock } from '../../support/slow-clock.ts'
import { statusFindings } from '../../support/status-findings.ts'

const REPLICA = 'replica-1'
const BOUND_MS = 200
const PATIENT = { commitWaitMs: 10_000, clock: slowClock }
const LOOK = 'SELECT count(*)::int AS n, pg_is_in_recovery() AS standby FROM items WHERE id = $1'
const ADD = 'INSERT INTO items VALUES ($1)'
const SCHEMA = `CREATE TABLE items (id int PRIMARY KEY);
  CREATE TABLE late (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
  CREATE FUNCTION add_item(id int) RETURNS int LANGUAGE sql AS 'INSERT INTO items VALUES (id) RETURNING 1';
  CREATE PROCEDURE add_and_fail(id int) LANGUAGE plpgsql AS 'BEGIN INSERT INTO items VALUES (id); COMMIT; RAISE ''no''; END'`

let cluster: Cluster
let outsider: pg.Client
let reader: Tidemark
let writer: Tidemark
let ids = 0
let names = 0

function open(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  const own = { guarantee: 'commit-wait', commitWaitMs: BOUND_MS, secret: undefined } as const
  return openWaiting(cluster, { ...own, name: `commit wait ${names++}`, ...config })
}

async function openForTest(config: Partial<TidemarkConfig>): Promise<Tidemark> {
  const db = await open(config)
  onTestFinished(() => db.close())
  return db
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  outsider = new pg.Client(cluster.url('primary'))
  await outsider.connect()
  await outsider.query(SCHEMA)
  await cluster.caughtUp()
})
// New for each test: a replica that is paused again and again would leave the in-sync set.
beforeEach(async () => {
  await noEntries()
  ;[reader, writer] = await Promise.all([open(), open()])
  onTestFinished(async () => void (await Promise.all([reader.close(), writer.close()])))
})
afterEach(async () => {
  await cluster.resume(REPLICA)
  await catchUp()
})
afterAll(async () => {
  await outsider?.end()
  await cluster?.close()
})

function noEntries(): Promise<void> {
  const entries = "SELECT FROM pg_stat_activity WHERE application_name LIKE 'tidemark cw %'"
  return until(async () => (await outsider.query(entries)).rowCount === 0, 'the entries of closed instances have gone')
}

/** Reads use the least bound of all processes, so the usual two must go. */
async function openPatient(): Promise<Tidemark> {
  await Promise.all([reader.close(), writer.close()])
  await noEntries()
  return openForTest(PATIENT)
}

/** A commit flushes the log. Without one the replica would wait for the next flush. */
async function catchUp(): Promise<void> {
  await outsider.query(ADD, [++ids])
  await cluster.caughtUp()
}

/** Pauses the replica, and lets the reader have a young position that the replica has applied. */
async function prepare(db = reader): Promise<number> {
  const session = db.session()
  await until(async () => {
    await session.query('SELECT 1 FROM items')
    return session.lastOutcome?.node === REPLICA || catchUp().then(() => false)
  }, 'the replica serves')
  await cluster.pause(REPLICA)
  await session.query('SELECT 1 FROM items')
  return ++ids
}

/** Outside a session, the read would have `latest`. */
async function sees(id: number, db = reader): Promise<boolean> {
  const session = db.currentSession ?? db.session()
  return (await session.run(() => db.pool.query('SELECT 1 FROM items WHERE id = $1', [id]))).rowCount === 1
}

const holds = ({ writes } = writer.stats()) => (writes.reached['commit-wait'] ?? 0) + (writes.unreached['commit-wait'] ?? 0)
const fails = (work: Promise<unknown>) => expect(work).rejects.toThrow()

type Write = (client: pg.PoolClient, id: number) => Promise<unknown>
const inOrder =
  (...texts: string[]): Write =>
  async (client, id) => {
    for (const text of texts) await client.query(text.replace('$1', String(id)))
  }
/** Somebody else has just committed the row, and the statement tells of it. */
const afterOutsider =
  (write: Write): Write =>
  async (client, id) => {
    await outsider.query(ADD, [id])
    await write(client, id)
  }
const copy: Write = (client, id) => once(client.query(new pg.Query(`COPY items FROM PROGRAM 'echo ${id}'`)), 'end')
const byCursor: Write = (client, id) => client.query(new Cursor(`${ADD} RETURNING id`, [id])).read(2)
const closedEarly: Write = async (client, id) => {
  const cursor = client.query(new Cursor(`${ADD} RETURNING id`, [id]))
  await cursor.read(1)
  await cursor.close()
  expect(holds()).toBeGreaterThan(0)
}
const failsAtCommit: Write = async (client, id) => {
  await inOrder('BEGIN', 'INSERT INTO late VALUES (1), (1)')(client, id)
  await once(client.query(new pg.Query('COMMIT')), 'error')
  expect(holds()).toBeGreaterThan(0)
}
const addInSession = (id: number) => writer.session().transaction(transaction => transaction.query(ADD, [id]))

describe('another process sees what a response has revealed', () => {
  test.each<[string, Write]>([
    ['pool.query', (_, id) => writer.pool.query(ADD, [id])],
    ['a function', (_, id) => writer.pool.query('SELECT add_item($1)', [id])],
    ["a session's transaction", (_, id) => addInSession(id)],
    ['a write on a client', inOrder(ADD)],
    ['a function on a client', inOrder('SET search_path = public', 'SELECT add_item($1)')],
    ['COMMIT', inOrder('BEGIN', ADD, 'COMMIT')],
    ['COMMIT AND CHAIN', inOrder('BEGIN', ADD, 'COMMIT AND CHAIN')],
    ['a text that commits and begins', inOrder(`BEGIN; ${ADD}; COMMIT; BEGIN`)],
    ['a text that fails after a commit', (client, id) => fails(inOrder(`BEGIN; ${ADD}; COMMIT; BEGIN; SELECT 1/0`)(client, id))],
    ['a procedure that fails after a commit', (_, id) => fails(writer.pool.query(`CALL add_and_fail(${id})`))],
    ['COPY', copy],
    ['a cursor', byCursor],
    ['a cursor that is closed early', closedEarly],
    ['a returned row', (client, id) => once(client.query(new pg.Query(`${ADD} RETURNING id`, [id])), 'row')],
    ['an error at COMMIT', afterOutsider(failsAtCommit)],
    ['a read behind a write', (client, id) => Promise.race([client.query(ADD, [id]), client.query('SELECT 1')])],
    ['a duplicate key', afterOutsider((_, id) => fails(writer.pool.query(ADD, [id])))],
    ['a duplicate key on a client', afterOutsider((client, id) => fails(client.query(ADD, [id])))],
    ['a duplicate key in a transaction', afterOutsider((_, id) => fails(addInSession(id)))],
    ['a duplicate key in COPY', afterOutsider((client, id) => fails(copy(client, id)))],
    ['a duplicate key in a cursor', afterOutsider((client, id) => fails(byCursor(client, id)))],
    ['a write that changes nothing', afterOutsider(inOrder(`${ADD} ON CONFLICT DO NOTHING`))],
  ])('%s', async (_, write) => {
    const client = await writer.pool.connect()
    onTestFinished(() => client.release())
    const id = await prepare()
    await write(client, id)
    expect(await sees(id)).toBe(true)
  })

  test('notifications, which keep their order', async () => {
    const client = await writer.pool.connect()
    onTestFinished(() => client.release())
    await client.query('LISTEN items')
    const id = await prepare()
    const heard: unknown[] = []
    client.on('notification', ({ payload }) => heard.push(payload))
    const first = once(client, 'notification')
    await outsider.query(`INSERT INTO items VALUES (${id}); NOTIFY items, 'first'; NOTIFY items, 'second'`)
    await first
    expect(await sees(id)).toBe(true)
    await until(() => heard.length === 2, 'both notifications')
    expect(heard).toEqual(['first', 'second'])
  })

  test('a read-only transaction that began before the write', async () => {
    const id = await prepare()
    const client = await reader.pool.connect()
    onTestFinished(() => client.release())
    await reader.session().run(async () => {
      await client.query('BEGIN READ ONLY')
      await writer.pool.query(ADD, [id])
      expect((await client.query('SELECT 1 FROM items WHERE id = $1', [id])).rowCount).toBe(1)
      await client.query('COMMIT')
    })
  })
})

test('the middleware makes a request one caller, without a secret or a cookie', async () => {
  const db = await openPatient()
  const id = await prepare(db)
  await outsider.query(ADD, [id])
  const app = express().use(readYourWrites(db))
  app.get('/', async (_, res) => {
    await db.pool.query('/* tidemark: primary */ SELECT 1 FROM items')
    res.json(await sees(id, db))
  })
  const server = app.listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  expect([await response.json(), response.headers.getSetCookie()]).toEqual([true, []])
})

test('what the primary has shown stays visible to a checked-out client, and to a session with an open cursor', async () => {
  const db = await openPatient()
  const id = await prepare(db)
  await outsider.query(ADD, [id])
  const text = `SELECT id FROM items WHERE id = ${id}`
  const client = await db.pool.connect()
  try {
    await client.query(`/* tidemark: primary */ ${text}`)
    expect((await db.session().run(() => client.query(text))).rowCount).toBe(1)
    await client.query('BEGIN')
    await db.session().run(async () => {
      const cursor = client.query(new Cursor(text))
      await cursor.read(1)
      expect(await sees(id, db).finally(() => cursor.close())).toBe(true)
    })
  } finally {
    client.release(true)
  }
})

test('a bulk job skips the wait: others miss its write, unless they request latest, and its own session sees it', async () => {
  const db = await openPatient()
  const id = await prepare(db)
  const bulk = db.session(undefined, { writePolicy: COMMITTED })
  await bulk.query(ADD, [id])
  await bulk.transaction(transaction => transaction.query(ADD, [-id]))
  expect(holds(db.stats())).toBe(0)
  const other = db.session()
  expect((await other.query(LOOK, [id], { on: 'replica' })).rows).toEqual([{ n: 0, standby: true }])
  expect(other.lastOutcome?.guarantee).toBe('commit-wait')
  expect((await other.query(LOOK, [id], { on: 'replica', guarantee: 'latest' })).rows).toEqual([{ n: 1, standby: false }])
  expect((await bulk.query(LOOK, [id], { on: 'replica' })).rows).toEqual([{ n: 1, standby: false }])
})

test('a write is acknowledged as soon as the replica has it, and the replica serves the next read', async () => {
  const [db, other] = [await openPatient(), await openForTest(PATIENT)]
  const id = await prepare(other)
  await cluster.resume(REPLICA)
  const session = db.session()
  await session.query(ADD, [id])
  expect(session.lastWrite).toMatchObject({ policy: 'commit-wait', acknowledged: true })
  expect((await other.session().query(LOOK, [id], { on: 'replica' })).rows).toEqual([{ n: 1, standby: true }])
})

test('nothing is held inside a transaction, nor after reads and settings', async () => {
  const client = await writer.pool.connect()
  onTestFinished(() => client.release())
  const before = holds()
  await inOrder("SET application_name = 'a'", 'BEGIN', "SET LOCAL work_mem = '8MB'", 'SELECT 1 FROM items', 'COMMIT')(client, 0)
  await inOrder(`BEGIN; ${ADD}`, 'SAVEPOINT a', 'DELETE FROM items WHERE id = $1', 'ROLLBACK TO a')(client, ++ids)
  expect(holds()).toBe(before)
  await client.query('COMMIT')
  expect(holds()).toBe(before + 1)
})

test.each([
  ["SELECT set_config('app.tenant', '7', false), current_setting('app.tenant')", 0],
  ['SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL', 0],
  ["SELECT pg_advisory_unlock(hashtext('job'))", 0],
  ["/* tenant */ SET app.tenant = '7'; SHOW app.tenant", 0],
  ["SELECT set_config('app.tenant', add_item($1)::text, true)", 3],
  [`RESET ALL; ${ADD}`, 3],
  ['SELECT pg_advisory_xact_lock(1)', 3],
  ['LISTEN items; UNLISTEN others', 3],
])('%s is held %i times: on the pool, on a client and in a transaction', async (text, expected) => {
  const client = await writer.pool.connect()
  onTestFinished(() => client.release())
  const before = holds()
  await writer.pool.query(text.replace('$1', String(++ids)))
  await inOrder(text)(client, ++ids)
  await inOrder('BEGIN', text, 'COMMIT')(client, ++ids)
  expect(holds() - before).toBe(expected)
})

test('a signal and close() during the hold neither fail the write nor end the hold', async () => {
  const db = await openForTest({ commitWaitMs: 1_000 })
  const id = await prepare()
  const [session, aborter] = [db.session(), new AbortController()]
  const writing = session.query(ADD, [id], { signal: aborter.signal })
  await until(() => db.stats().writes.certain === 1, 'the commit')
  aborter.abort()
  await Promise.all([db.close(), writing])
  expect(session.lastWrite!.waitedMs).toBeGreaterThanOrEqual(1_000)
})

test('commitWaitMs beside another guarantee makes only the writes wait', async () => {
  const db = await openForTest({ guarantee: 'latest' })
  const id = await prepare()
  await db.pool.query(ADD, [id])
  expect([await sees(id), await sees(id, db)]).toEqual([true, true])
  expect(Object.keys(db.stats().reads.byGuarantee)).toEqual(['latest'])
})

test('a bound that makes no sense is refused, and so is the guarantee where writes do not wait', async () => {
  for (const commitWaitMs of [0, -1, 0.5, Number.NaN, 60_000, '100' as never])
    await expect(open({ commitWaitMs })).rejects.toThrow(/commitWaitMs must be a whole number of at least 10/)
  const db = await openForTest({ guarantee: 'latest', commitWaitMs: undefined })
  expect(() => db.session(undefined, { guarantee: 'commit-wait' })).toThrow(ConfigurationError)
})

test('db.status() and tidemark status name the connection that keeps a replica out', async () => {
  const other = new pg.Client({ connectionString: cluster.url('primary'), application_name: `tidemark cw ${BOUND_MS} /` })
  onTestFinished(() => other.end())
  await other.connect()
  const both = [await openForTest({}), { wake: async () => void (await other.query('SELECT 1')) }] as const
  await expect
    .poll(() => statusFindings(cluster.urls, both))
    .toMatch(/is out of sync.*\(backend \d+.*other processes find it healthy/)
  const outOfSync = () => Promise.all(both.map(db => db.wake())).then(() => both[0].status()[1]!.outOfSync)
  await expect.poll(outOfSync).toEqual({ reason: 'not-waited-for', because: expect.stringMatching(/backend \d+/) })
})

test.each([1, 2])('the time-out of a pool of %i keeps its message, and names held writes as its cause', async max => {
  const lines: string[] = []
  const logger = { warn: (line: string) => lines.push(line) }
  const db = await openForTest({ commitWaitMs: 10_000, logger, pool: { max, connectionTimeoutMillis: 2_000 } })
  const clients = await Promise.all(Array.from({ length: max }, () => db.pool.connect()))
  for (const client of clients) await client.query(ADD, [++ids])
  await cluster.pause(REPLICA)
  const held = clients.map(client => client.query(ADD, [++ids]).finally(() => client.release()))
  const error = await db.pool.query(ADD, [++ids]).catch(each => each)
  await Promise.all([cluster.resume(REPLICA), ...held])
  expect(error.message).toBe('timeout exceeded when trying to connect')
  expect(error.cause.message).toContain('commit wait held writes')
  expect(lines.join()).toContain(error.cause.message)
})
