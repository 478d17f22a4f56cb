/** The driver's `query_timeout` ends one statement, and nothing else. A lock makes statements slow for as long as a test wants. */
import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

const LIMIT_MS = 1_500
const TIMED_OUT = 'Query read timeout'

let cluster: Cluster
let db: Tidemark
let plain: pg.Pool
let locker: pg.Client

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { synchronous_standby_names: 'absent', synchronous_commit: 'local' } })
  await cluster.query(
    'primary',
    `CREATE TABLE notes (body text); CREATE TABLE locked (body text);
     CREATE FUNCTION nap(seconds float) RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(seconds); RETURN 1; END'`,
  )
  await cluster.caughtUp()
  db = await openWaiting(cluster, { pool: { query_timeout: LIMIT_MS, max: 20 } })
  plain = new pg.Pool({ connectionString: cluster.url('primary'), query_timeout: LIMIT_MS })
  locker = new pg.Client(cluster.url('primary'))
  await locker.connect()
})
afterEach(() => locker.query('ROLLBACK'))
afterAll(async () => {
  await locker?.end()
  await plain?.end()
  await db?.close()
  await cluster?.close()
})

const lock = () => locker.query('BEGIN; LOCK locked')

describe.each([
  ['a plain pool', () => plain],
  ['db.pool', () => db.pool],
  ["a session's pool", () => db.session().pool],
])('%s', (_, pool) => {
  test.each([
    ['a read', ['SELECT * FROM locked'], 'SELECT 1'],
    ['a write', ["INSERT INTO locked VALUES ('late')"], 'SELECT 1'],
    ['a statement in a transaction', ['BEGIN', 'SELECT * FROM locked'], 'ROLLBACK'],
  ])('a client keeps its settings and locks after the time-out of %s', async (_, texts, next) => {
    const client = await pool().connect()
    try {
      await client.query("SET app.tenant = 'a'; SELECT pg_advisory_lock(7)")
      for (const text of texts.slice(0, -1)) await client.query(text)
      await lock()
      await expect(client.query({ text: texts.at(-1), query_timeout: 50 } as pg.QueryConfig)).rejects.toThrow(TIMED_OUT)
      await locker.query('ROLLBACK')
      await client.query(next)
      const { rows } = await client.query("SELECT current_setting('app.tenant') AS tenant, pg_advisory_unlock(7) AS held")
      expect(rows).toEqual([{ tenant: 'a', held: true }])
    } finally {
      client.release()
    }
  })
})

test("the pool's time-out cancels the statement of a client on the server", async () => {
  const client = await db.pool.connect()
  try {
    await lock()
    await expect(client.query("INSERT INTO locked VALUES ('cancelled')")).rejects.toThrow(TIMED_OUT)
    await locker.query('ROLLBACK')
    expect((await client.query("SELECT FROM locked WHERE body = 'cancelled'")).rowCount).toBe(0)
  } finally {
    client.release()
  }
})

test('a write that ignores cancel requests is ended with its connection, and never commits', async () => {
  const stubborn = `DO $$ BEGIN LOOP
    BEGIN INSERT INTO locked VALUES ('stubborn'); EXIT; EXCEPTION WHEN query_canceled THEN END;
  END LOOP; END $$`
  const client = await db.session().pool.connect()
  try {
    await lock()
    await expect(client.query(stubborn)).rejects.toThrow(TIMED_OUT)
    await until(
      async () => (await cluster.query('primary', 'SELECT FROM pg_locks WHERE NOT granted')).length === 0,
      'it has ended',
    )
    await locker.query('ROLLBACK')
    expect(await cluster.query('primary', "SELECT FROM locked WHERE body = 'stubborn'")).toEqual([])
  } finally {
    client.release()
  }
})

test("a statement with getters keeps its settings beside a time-out and a client's own parser", async () => {
  class Statement {
    get text() {
      return 'SELECT 5 FROM pg_backend_pid()'
    }
    get rowMode() {
      return 'array'
    }
  }
  const client = await db.session().pool.connect()
  try {
    client.setTypeParser(pg.types.builtins.INT4, value => `parsed ${value}`)
    expect((await client.query(new Statement())).rows).toEqual([['parsed 5']])
  } finally {
    client.release()
  }
})

test('a COMMIT that waits in vain for a synchronous standby times out, and its author sees the write', async () => {
  await cluster.pause('replica-1')
  const session = db.session()
  const committed = session.transaction(transaction =>
    transaction.query("SET LOCAL synchronous_commit = on; INSERT INTO notes VALUES ('only here')"),
  )
  await expect(committed).rejects.toThrow(TIMED_OUT)
  expect((await session.query("SELECT FROM notes WHERE body = 'only here'")).rowCount).toBe(1)
  await cluster.resume('replica-1')
})

test("a statement's own time-out may be longer than the pool's, also with a query behind it", async () => {
  const seconds = (LIMIT_MS + 300) / 1_000
  const patient = (text: string) => ({ text, query_timeout: 60_000 }) as pg.QueryConfig
  const write = patient(`INSERT INTO notes SELECT nap(${seconds})`)
  const results = await Promise.all([
    db.session().query(write),
    db.session().transaction(transaction => transaction.query(write)),
    db.session(undefined, { guarantee: 'monotonic-reads' }).query(patient(`SELECT nap(${seconds})`)),
  ])
  expect(results.map(({ rowCount }) => rowCount)).toEqual([1, 1, 1])
})

test("one user's time-out fails no read of another user with the same text", async () => {
  const read = (seconds: number) => db.session().query('SELECT nap($1) AS one, pg_catalog.inet_server_port()', [seconds])
  for (let i = 0; i < 20; i++) await Promise.all([read(0), read(0)])
  // More reads than connections.
  const reads = Array.from({ length: 200 }, (_, i) =>
    read(i === 100 ? 600 : 0).then(
      () => 'read',
      ({ message }) => message,
    ),
  )
  expect((await Promise.all(reads)).filter(each => each !== 'read')).toEqual([TIMED_OUT])
})

test('writes with a time-out go out at once, not at the end of the turn', async () => {
  const write = (body: string) => db.session().query('INSERT INTO locked VALUES ($1)', [body])
  const tenOf = (body: string) => Promise.all(Array.from({ length: 10 }, () => write(body)))
  await lock()
  const first = tenOf('opens a connection')
  await until(async () => (await cluster.query('primary', 'SELECT FROM pg_locks WHERE NOT granted')).length === 10, 'ten wait')
  await locker.query('ROLLBACK')
  await first
  const corked: number[] = []
  const second = tenOf('at once')
  for (const { connection } of (db.pool as unknown as { _clients: pg.Client[] })._clients)
    corked.push(connection.stream.writableCorked)
  await second
  expect([corked.length >= 10, Math.max(...corked)]).toEqual([true, 0])
})
