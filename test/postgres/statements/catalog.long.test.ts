/** Tidemark learns names as statements use them, and relies on the server where the catalog may be wrong. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { appliedOn, primary, replica } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { withClient } from '../../pool/setup.ts'
import { openWaiting, until } from '../../support/database.ts'
import { onReplica } from '../../support/replicas.ts'

let cluster: Cluster
let db: Tidemark
let warnings: string[]

// No reading of `sly` finds what it does: it calls built-in functions by other names.
const SCHEMA = `
  CREATE TABLE notes (id int);
  CREATE SEQUENCE numbers;
  CREATE MATERIALIZED VIEW totals AS SELECT 1 AS total;
  CREATE FUNCTION put(text, text, boolean) RETURNS text STABLE LANGUAGE internal AS 'set_config_by_name';
  CREATE FUNCTION take(bigint) RETURNS boolean STABLE LANGUAGE internal AS 'pg_try_advisory_lock_int8';
  CREATE FUNCTION draw(regclass) RETURNS bigint STABLE LANGUAGE internal AS 'nextval_oid';
  CREATE FUNCTION sly(divisor int) RETURNS int STABLE LANGUAGE plpgsql AS $$
    BEGIN PERFORM put('app.tenant', 'ann', false), take(9); RETURN 1 / divisor; END $$;
  CREATE FUNCTION drawn() RETURNS int STABLE LANGUAGE sql AS $$ SELECT draw('numbers')::int $$;
  CREATE VIEW sly_view AS SELECT sly(1);
  CREATE FUNCTION fails(code text) RETURNS int STABLE LANGUAGE plpgsql AS $$
    BEGIN RAISE 'on a replica: %', pg_is_in_recovery() USING errcode = code; END $$`

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
})
afterEach(() => db?.close())
afterAll(() => cluster?.close())

async function open(config: Partial<TidemarkConfig> = {}): Promise<void> {
  warnings = []
  db = await openWaiting(cluster, { logger: { warn: line => void warnings.push(String(line)) }, ...config })
}

async function nodeFor(text: string, options = {}): Promise<string | undefined> {
  const session = db.session()
  await session.query(text, [], options)
  return session.lastOutcome?.node
}

describe('a name that is new to the process', () => {
  test('is served by the primary at once, and by a replica when it has been looked up', async () => {
    await open({ waitForCatalog: false })
    expect(await nodeFor('TABLE notes')).toBe('primary')
    await until(async () => (await nodeFor('TABLE notes')) === 'replica-1', 'a replica serves it')
    expect([await nodeFor('SELECT * FROM notes'), await nodeFor('TABLE totals')]).toEqual(['replica-1', 'primary'])
  })

  test('is looked up first where the primary must not serve', async () => {
    await open({ waitForCatalog: false })
    expect(await nodeFor('TABLE notes', { ladder: [replica()] })).toBe('replica-1')
    expect(await nodeFor('TABLE totals', { on: 'replica' })).toBe('replica-1')
    const rows = await db.session().transaction(
      async transaction => {
        await transaction.query('TABLE notes')
        return (await transaction.query('SELECT pg_is_in_recovery() AS it FROM pg_namespace LIMIT 1')).rows
      },
      { readOnly: true },
    )
    expect(rows).toEqual([{ it: true }])
  })

  test('is looked up first where a write would wait for replicas', async () => {
    await open({ waitForCatalog: false, writePolicy: appliedOn('all', { timeoutMs: 100 }) })
    await cluster.pause('replica-1')
    try {
      await cluster.query('primary', 'DELETE FROM notes; INSERT INTO notes VALUES (1)')
      expect((await db.pool.query('TABLE notes')).rows).toEqual([{ id: 1 }])
    } finally {
      await cluster.resume('replica-1')
    }
  })

  test('is looked up on a replica while there is no primary', async () => {
    await open({ waitForCatalog: false, nodes: [{ name: 'replica-1', url: cluster.url('replica-1') }] })
    await onReplica(() => nodeFor('TABLE sly_view'))
  })
})

test('one line says why all reads stay on the primary', async () => {
  await cluster.query(
    'primary',
    `CREATE TYPE mood AS ENUM ('ok');
     CREATE FUNCTION silently(mood) RETURNS int LANGUAGE sql AS 'SELECT 1';
     CREATE CAST (mood AS int) WITH FUNCTION silently AS IMPLICIT`,
  )
  try {
    await open()
    expect([await nodeFor('TABLE notes'), await nodeFor('TABLE totals')]).toEqual(['primary', 'primary'])
    expect(warnings).toEqual([expect.stringContaining('silently is volatile and makes implicit casts')])
  } finally {
    await cluster.query('primary', 'DROP TYPE mood CASCADE')
    await cluster.caughtUp()
  }
})

describe('code that the catalog takes for harmless', () => {
  const LEFT = `SELECT coalesce(current_setting('app.tenant', true), '') AS tenant`
  const expectNothingLeft = async () => {
    for (const on of ['primary', 'replica'] as const)
      expect((await db.session().query(LEFT, [], { on })).rows).toEqual([{ tenant: '' }])
    for (const node of cluster.nodes)
      expect(await cluster.query(node, "SELECT FROM pg_locks WHERE locktype = 'advisory'")).toEqual([])
  }

  test.each<[string, (text: string) => Promise<unknown>]>([
    ['on a replica', text => db.session().query(text)],
    ['with monotonic reads', text => db.session(undefined, { guarantee: 'monotonic-reads' }).query(text)],
    ['on the primary', text => db.session().query(text, [], { ladder: [primary()] })],
    ['without a session', text => db.pool.query(text)],
    ['on a client', text => withClient(db.pool, client => client.query(text))],
    ['in a transaction', text => db.session().transaction(transaction => transaction.query(text), { readOnly: true })],
  ])('leaves nothing to the next user %s', async (_, send) => {
    await open({ pool: { max: 1 } })
    await onReplica(() => nodeFor('SELECT sly(1)'))
    for (const text of ['SELECT sly(1)', 'TABLE sly_view', 'SELECT 1; SELECT sly(1)']) {
      await send(text)
      await expectNothingLeft()
    }
    await expect(send('SELECT sly(0)')).rejects.toMatchObject({ code: '22012' })
    await expectNothingLeft()
  })

  test.each([{}, { ladder: [primary()] }, { on: 'primary' as const }])(
    'and that writes runs once, as a write: %j',
    async options => {
      await cluster.query('primary', 'ALTER SEQUENCE numbers RESTART')
      await open()
      const session = db.session()
      expect((await session.query('SELECT drawn()', [], options)).rows).toEqual([{ drawn: 1 }])
      expect(session.lastWrite).toBeDefined()
    },
  )
})

describe('errors', () => {
  test.each([
    ...['28P01', '53300', '57P01', '40001', '55000', '42501'].map(code => [code, `SELECT fails('${code}')`]),
    ['3D000', "SELECT has_database_privilege('nope', 'connect')"],
  ])('%s of a statement is retried on the primary, and is no failure of the replica', async (code, text) => {
    await open()
    const moved: unknown[] = []
    const note = (event: unknown) => void moved.push(event)
    subscribe('tidemark:reroute', note)
    const error = await db
      .session()
      .query(text!)
      .catch(thrown => thrown)
    unsubscribe('tidemark:reroute', note)
    expect([error.code, moved]).toEqual([code, []])
    expect(error.message).not.toBe('on a replica: t')
  })

  test('a read-only transaction that a replica refuses moves to the primary, with its settings', async () => {
    await open()
    const rows = await withClient(db.session().pool, async client => {
      for (const text of ['BEGIN READ ONLY', "SET LOCAL app.tenant = 'ann'", 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'])
        await client.query(text)
      const { rows } = await client.query(
        "SELECT current_setting('app.tenant') AS tenant, current_setting('transaction_isolation') AS level",
      )
      await client.query('COMMIT')
      return rows
    })
    expect(rows).toEqual([{ tenant: 'ann', level: 'serializable' }])
  })

  test('a read that waits for a lock on a replica that is behind moves on', async () => {
    await open()
    await onReplica(() => nodeFor('TABLE totals'))
    const other = new pg.Client(cluster.url('primary'))
    await other.connect()
    try {
      await other.query('BEGIN; REFRESH MATERIALIZED VIEW totals; SELECT pg_switch_wal()')
      const isLocked = "SELECT FROM pg_locks WHERE relation = 'totals'::regclass AND mode = 'AccessExclusiveLock'"
      await until(async () => (await cluster.query('replica-1', isLocked)).length > 0, 'the replica has the lock')
      await cluster.pause('replica-1')
      await other.query('COMMIT')
      const session = db.session()
      await session.query('TABLE totals')
      expect(session.lastOutcome).toMatchObject({ node: 'primary', reroutes: 1 })

      const cursor = new Cursor('SELECT pg_is_in_recovery() AS replica FROM (SELECT count(*) FROM totals) AS one')
      expect(await withClient(db.session().pool, client => client.query(cursor).read(10))).toEqual([{ replica: false }])
    } finally {
      await other.end()
      await cluster.resume('replica-1')
    }
  })
})
