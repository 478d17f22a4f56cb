/** One caller's problem does not affect others: a bad value, a slow statement, a text that cannot be parsed. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import type { Events } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { onReplica } from '../../support/replicas.ts'

/** These functions and operators write, and have common names. One schema is only in some search paths, the other is in all. */
const NAMESAKES = [
  'CREATE SCHEMA legacy',
  'CREATE TABLE legacy.log (what text)',
  `CREATE FUNCTION legacy.logged(text) RETURNS text VOLATILE LANGUAGE sql AS 'INSERT INTO legacy.log VALUES ($1) RETURNING what'`,
  `CREATE FUNCTION legacy.lower(text) RETURNS text VOLATILE LANGUAGE sql AS 'SELECT legacy.logged($1)'`,
  `CREATE FUNCTION legacy.same(text, text) RETURNS boolean VOLATILE LANGUAGE sql AS 'SELECT legacy.logged($1) OPERATOR(pg_catalog.=) $2'`,
  'CREATE OPERATOR legacy.= (LEFTARG = text, RIGHTARG = text, FUNCTION = legacy.same)',
  `CREATE FUNCTION public.count(text) RETURNS text VOLATILE LANGUAGE sql AS 'SELECT legacy.logged($1)'`,
  'CREATE TYPE money AS (amount numeric, currency text)',
  `CREATE FUNCTION public.same(public.money, public.money) RETURNS boolean VOLATILE LANGUAGE sql
     AS 'SELECT legacy.logged(($1).currency) OPERATOR(pg_catalog.=) ($2).currency'`,
  'CREATE OPERATOR public.= (LEFTARG = public.money, RIGHTARG = public.money, FUNCTION = public.same)',
  'CREATE TABLE prices (id int, price public.money)',
  'CREATE VIEW offers AS SELECT id, price FROM prices',
  `CREATE ROLE heir LOGIN SUPERUSER PASSWORD 'heir'`,
  'ALTER ROLE heir SET search_path = legacy, pg_catalog, public',
]

let cluster: Cluster
let db: Tidemark
const reroutes: Events['tidemark:reroute'][] = []
const note = (message: unknown) => void reroutes.push(message as Events['tidemark:reroute'])

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY, body text, at timestamptz DEFAULT now())')
  await cluster.query('primary', `INSERT INTO notes SELECT i, 'note ' || i FROM generate_series(1, 100) i`)
  for (const statement of NAMESAKES) await cluster.query('primary', statement)
  await cluster.caughtUp()
  db = await openWaiting(cluster)
  subscribe('tidemark:reroute', note)
})
beforeEach(() => void reroutes.splice(0))
afterAll(async () => {
  unsubscribe('tidemark:reroute', note)
  await db?.close()
  await cluster?.close()
})

const codeOf = (work: Promise<unknown>) =>
  work.then(
    () => undefined,
    (error: { code?: string }) => error.code,
  )

describe('a value that no server takes', () => {
  test.each([
    ['SELECT date_trunc($1, at) FROM notes', 'timezone', 'day'],
    ['SELECT ($1::numeric)::int', 'NaN', '1'],
  ])('%s: others still read from replicas', async (text, bad, good) => {
    // PostgreSQL answers as it does when a standby cannot do something.
    expect(await codeOf(db.session().query(text, [bad]))).toBe('0A000')
    const other = db.session()
    await onReplica(() => other.query(text, [good]))
    expect(other.lastOutcome).toMatchObject({ node: expect.stringMatching(/^replica/), reroutes: 0 })
  })
})

test('a cursor with such a value does not send its text to the primary for other callers either', async () => {
  const text = 'SELECT date_trunc($1, at) AS day FROM notes LIMIT 3'
  const read = async (value: string) => {
    const client = await db.session().pool.connect()
    try {
      const cursor = client.query(new Cursor<{ day: Date }>(text, [value]))
      return (await cursor.read(10)).length
    } finally {
      client.release()
    }
  }
  expect(await codeOf(read('timezone'))).toBe('0A000')
  expect(await read('day')).toBe(3)
  const session = db.session()
  await onReplica(() => session.query(text, ['day']))
  expect(session.lastOutcome).toMatchObject({ node: expect.stringMatching(/^replica/), reroutes: 0 })
})

describe("the driver's own time-out", () => {
  const running = async (text: string) => {
    const counts = await Promise.all(
      cluster.nodes.map(node =>
        cluster.query<{ n: number }>(
          node,
          `SELECT count(*)::int AS n FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid() AND query = $$${text}$$`,
        ),
      ),
    )
    return counts.reduce((sum, [row]) => sum + row!.n, 0)
  }

  test.each([
    ['of the pool', { query_timeout: 200 }, {}],
    ['of one statement', {}, { query_timeout: 200 }],
  ])('%s ends the read, and the server goes on with nothing', async (name, pool, own) => {
    const strict = await openWaiting(cluster, { pool })
    const text = `SELECT count(*), pg_sleep(600) FROM notes WHERE '${name}' <> ''`
    try {
      const read = strict.session().query({ text, ...own } as pg.QueryConfig)
      await expect(read).rejects.toThrow('Query read timeout')
      expect(reroutes).toEqual([])
      await until(async () => (await running(text)) === 0, 'nothing runs any more')
    } finally {
      await strict.close()
    }
  })

  test('counts from the first attempt, however often the read is moved', async () => {
    const text = `SELECT count(*), pg_sleep(600) FROM notes WHERE 'moved' <> ''`
    const read = db.session().query({ text, query_timeout: 2_000 } as pg.QueryConfig)
    const ended = codeOf(read).then(() => true)
    // It loses its server as soon as more than half of its time is spent there: the second one has less than half left.
    const late = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = $$${text}$$ AND now() - query_start > '1.2s'`
    while (!(await Promise.race([ended, new Promise(resolve => setTimeout(resolve, 10))]))) {
      for (const node of cluster.nodes) await cluster.query(node, late)
    }
    await expect(read).rejects.toThrow('Query read timeout')
    expect(reroutes).toMatchObject([{ reason: 'unreachable' }])
  })
})

describe('a function or an operator that writes, with a common name', () => {
  const EVERYDAY = 'SELECT count(*) AS n, min(lower(body)) AS body FROM notes WHERE body = $1'
  const asHeir = (node: string) => cluster.url(node).replace(/\/\/postgres:[^@]*@/, '//heir:heir@')
  const logged = async () => (await cluster.query<{ n: number }>('primary', 'SELECT count(*)::int AS n FROM legacy.log'))[0]!.n

  test('has no effect on connections whose search_path lacks its schema', async () => {
    const session = db.session()
    expect((await onReplica(() => session.query(EVERYDAY, ['note 7']))).rows).toEqual([{ n: '1', body: 'note 7' }])
    expect(session.lastOutcome).toMatchObject({ node: expect.stringMatching(/^replica/), reroutes: 0 })
    await session.transaction(
      async transaction => {
        const { rows } = await transaction.query(`${EVERYDAY} AND pg_is_in_recovery()`, ['note 7'])
        expect(rows).toEqual([{ n: '1', body: 'note 7' }])
      },
      { readOnly: true },
    )
  })

  test('in a schema of every search_path, it affects only statements that may call it', async () => {
    const session = db.session()
    await session.query('SELECT count(*), count(DISTINCT id) FILTER (WHERE id > 1) FROM notes')
    // It takes one argument as well, and which of the two is meant depends on types.
    expect(session.lastOutcome).toMatchObject({ node: 'primary', reroutes: 0 })
    await onReplica(() => session.query('SELECT count(*), count(*) FILTER (WHERE id > 1) FROM notes'))
    expect(session.lastOutcome).toMatchObject({ node: expect.stringMatching(/^replica/), reroutes: 0 })
  })

  test.each([
    [`SELECT id FROM notes WHERE id = 7 AND body = 'note 7'`, /^replica/],
    ['SELECT id FROM prices WHERE price = price', 'primary'],
    ['SELECT a.id FROM offers a JOIN offers b USING (price)', 'primary'],
    [`SELECT '(1,EUR)'::public.money = '(1,EUR)'`, 'primary'],
  ])('an operator for a type of its own counts where there can be such a value: %s', async (text, node) => {
    const session = db.session()
    await session.query(text)
    expect(session.lastOutcome).toMatchObject({ node: expect.stringMatching(node), reroutes: 0 })
  })

  test('goes to the primary for a role that searches its schema first', async () => {
    const before = await logged()
    const heirs = await openWaiting(cluster, { nodes: cluster.nodes.map(name => ({ name, url: asHeir(name) })) })
    try {
      const session = heirs.session()
      expect(heirs.status().map(({ usable }) => usable)).toEqual([true, true, true])
      await session.query(EVERYDAY, ['note 7'])
      expect(session.lastOutcome).toMatchObject({ node: 'primary', reroutes: 0 })
      expect(session.history.writes.isZero).toBe(false)
      expect(await logged()).toBeGreaterThan(before)
    } finally {
      await heirs.close()
    }
  })

  test('goes to the primary where the application sets such a search path on each connection', async () => {
    const own = await openWaiting(cluster)
    own.pool.on('connect', client => void client.query('SET search_path = legacy, pg_catalog, public'))
    try {
      const session = own.session()
      for (let i = 0; i < 2; i++) await session.query(EVERYDAY, ['note 7'])
      expect(session.lastOutcome).toMatchObject({ node: 'primary', reroutes: 0 })
      expect(reroutes).toEqual([])
      expect(session.history.writes.isZero).toBe(false)
    } finally {
      await own.close()
    }
  })

  test.each([
    ['BEGIN', 'SET LOCAL search_path = legacy, pg_catalog, public'],
    ['BEGIN', `SELECT set_config('search_path', 'legacy, pg_catalog, public', true)`],
    ['SELECT 1', 'SET search_path = legacy, pg_catalog, public'],
    ['SELECT 1', 'SET ROLE legacy'],
  ])('is a write on a client that has sent %s; %s', async (begin, path) => {
    await cluster.query('primary', 'DROP ROLE IF EXISTS legacy')
    await cluster.query('primary', 'CREATE ROLE legacy SUPERUSER')
    const session = db.session()
    const client = await session.pool.connect()
    try {
      await client.query(begin)
      await client.query(path)
      if (path.includes('ROLE')) await client.query('SET search_path = "$user", pg_catalog, public')
      const known = session.history.writes
      await client.query(EVERYDAY, ['note 7'])
      if (begin === 'BEGIN') await client.query('COMMIT')
      expect(known.includes(session.history.writes)).toBe(false)
    } finally {
      client.release()
    }
  })
})

test('the parser crashes on one text: there is a warning, and other texts are read from replicas as before', async () => {
  const warnings: string[] = []
  const own = await openWaiting(cluster, { logger: { warn: line => warnings.push(line) } })
  try {
    // A comma now and then makes it look like a list. PostgreSQL, too, may find it nested too deeply.
    const chain = (n: number) => `SELECT ${`${'1+'.repeat(3_000)}least(1,2)+`.repeat(10)}${n}`
    for (let n = 0; n < 40; n++) await codeOf(own.session().query(chain(n)))
    await until(async () => {
      const session = own.session()
      await session.query(`SELECT count(*), ${Math.random()} FROM notes`)
      return session.lastOutcome?.node.startsWith('replica') === true
    }, 'a new text runs on a replica')
    expect(warnings.filter(line => line.includes('crashed'))).toHaveLength(1)
    expect(warnings[0]).toMatch(/^the SQL parser crashed on a statement of \d+ characters.*SELECT 1\+1/)
  } finally {
    await own.close()
  }
})
