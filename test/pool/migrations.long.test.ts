/** A migration changes what a statement does. Nobody gets another user's state by that, and its locks hold up nobody. */
import pg from 'pg'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { lastRows } from '../../src/engines/postgres/connections/identify/kept-plan.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { NameList, type RunCatalogQuery } from '../../src/engines/postgres/statement/index.ts'
import { addBesideLocks } from '../../src/engines/postgres/statement/watch/beside-locks.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase, openWaiting, until, warm } from '../support/database.ts'
import { knowsTable, withClient } from './setup.ts'

let cluster: Cluster
let db: Tidemark

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (text text); CREATE TABLE big (id int); CREATE VIEW of_big AS TABLE big')
})
afterEach(() => db?.close())
afterAll(() => cluster?.close())

const SETS_TENANT = "BEGIN RETURN set_config('app.tenant', value, false); END"
const define = (name: string, label: string, body: string) =>
  `CREATE OR REPLACE FUNCTION ${name}(value text) RETURNS text ${label} LANGUAGE plpgsql AS $$ ${body} $$`

/** Opens the database while the function `name` is harmless. Each server has one connection. */
async function openWithHarmless(name: string): Promise<void> {
  await cluster.query('primary', define(name, 'STABLE', 'BEGIN RETURN value; END'))
  await cluster.caughtUp()
  db = await openWaiting(cluster, { pool: { max: 1, idleTimeoutMillis: 0 } })
  expect(await nodeFor(`SELECT ${name}('')`)).not.toBe('primary')
}

async function nodeFor(text: string): Promise<string | undefined> {
  const session = db.session()
  await session.query(text)
  return session.lastOutcome?.node
}

async function tenantOn(on: 'primary' | 'replica'): Promise<string> {
  const text = "SELECT coalesce(current_setting('app.tenant', true), '') AS tenant"
  return (await db.session().query(text, [], { on })).rows[0]!.tenant
}

/** Runs `work` while another program is in the middle of `ALTER TABLE`. */
async function duringLongMigration(work: () => Promise<void>): Promise<void> {
  const other = new pg.Client(cluster.url('primary'))
  await other.connect()
  try {
    await other.query('BEGIN; ALTER TABLE big ADD COLUMN more int')
    await work()
  } finally {
    await other.end()
  }
}

test.each([
  ['by itself', (text: string) => [text]],
  ['in a transaction', (text: string) => ['BEGIN', text, 'COMMIT']],
  ['in a DO block', (text: string) => [`DO $do$ BEGIN ${text}; END $do$`]],
  ['in a text that is too long to parse', (text: string) => [text + ' '.repeat(70_000)]],
])('a function that is replaced %s leaves no tenant to the next user', async (_, statementsFor) => {
  await openWithHarmless('set_tenant')
  const client = await db.pool.connect()
  for (const text of statementsFor(define('set_tenant', 'VOLATILE', SETS_TENANT))) await client.query(text)
  client.release()
  await cluster.caughtUp()
  await db.session().query("SELECT set_tenant('ann')")
  expect([await tenantOn('primary'), await tenantOn('replica')]).toEqual(['', ''])
})

test('a function that has just begun to write does not run its old body on a replica', async () => {
  await openWithHarmless('add_note')
  await cluster.pause('replica-1')
  try {
    await db.pool.query(define('add_note', 'VOLATILE', 'BEGIN INSERT INTO notes VALUES (value); RETURN value; END'))
    await db.session().query("SELECT add_note('kept')")
    expect(await cluster.query('primary', 'TABLE notes')).toEqual([{ text: 'kept' }])
  } finally {
    await cluster.resume('replica-1')
  }
})

test.each<[string, () => { query(text: string): Promise<pg.QueryResult> }]>([
  ['on a replica', () => db.session()],
  ['on the primary', () => db.pool],
  [
    'on a client that keeps its connection',
    () => ({ query: (text: string) => withClient(db.pool, client => client.query(text)) }),
  ],
])('a function that another program has just replaced leaves nothing %s', async (_, user) => {
  await openWithHarmless('pick')
  const leaves = `BEGIN PERFORM pg_advisory_lock(5); ${SETS_TENANT}; END`
  await cluster.query('primary', define('pick', 'VOLATILE', leaves))
  await cluster.caughtUp()
  expect((await user().query("SELECT pick('ann')")).rows).toEqual([{ pick: 'ann' }])
  expect([await tenantOn('primary'), await tenantOn('replica')]).toEqual(['', ''])
  for (const node of cluster.nodes)
    expect(await cluster.query(node, "SELECT FROM pg_locks WHERE locktype = 'advisory'")).toEqual([])
})

test("a migration by another program is noticed: a function's old body does not run on a replica", async () => {
  await openWithHarmless('audit')
  await cluster.pause('replica-1')
  try {
    await cluster.query('primary', define('audit', 'VOLATILE', 'BEGIN RETURN value; END'))
    await until(async () => (await nodeFor("SELECT audit('')")) === 'primary', 'the function runs on the primary')
  } finally {
    await cluster.resume('replica-1')
  }
})

test('a function that reads an unlogged table runs on the primary, also if it swallows the error of a replica', async () => {
  const swallows = "BEGIN RETURN (SELECT text FROM scratch); EXCEPTION WHEN others THEN RETURN 'nothing'; END"
  await cluster.query('primary', `CREATE UNLOGGED TABLE scratch AS SELECT 'there' AS text; ${define('peek', 'STABLE', swallows)}`)
  await cluster.caughtUp()
  db = await openWaiting(cluster)
  expect((await db.session().query("SELECT peek('')")).rows).toEqual([{ peek: 'there' }])
})

test('a lock on one view keeps no other name unknown, piles up no connections, and a warning is logged', async () => {
  const warnings: string[] = []
  await duringLongMigration(async () => {
    db = await openDatabase(cluster, { logger: { warn: message => void warnings.push(String(message)) } })
    const lookAtView = () => db.session().query('TABLE of_big', [], { signal: AbortSignal.timeout(20) })
    await until(async () => {
      await expect(lookAtView()).rejects.toThrow()
      expect((await cluster.query('primary', 'SELECT pid FROM pg_locks WHERE NOT granted')).length).toBeLessThan(3)
      return (await nodeFor('SELECT count(*) FROM notes')) === 'replica-1' && warnings.length > 0
    }, 'the other table is known, and the operator has been told')
  })
  expect(warnings.filter(message => message.includes('holds a lock'))).toHaveLength(1)
  await knowsTable(db, 'of_big')
})

test('a lock that blocks a hundred known views lets the other names be learnt again', async () => {
  const views = Array.from({ length: 100 }, (_, at) => `big_${at}`)
  await cluster.query('primary', views.map(name => `CREATE VIEW ${name} AS TABLE big`).join(';'))
  await cluster.query('primary', 'CREATE VIEW of_notes AS TABLE notes')
  await cluster.caughtUp()
  db = await openDatabase(cluster, { guarantee: 'commit-wait' })
  await warm(db, `SELECT FROM ${[...views, 'of_notes'].join(' UNION ALL SELECT FROM ')}`)
  await duringLongMigration(async () => {
    await db.pool.query('CREATE OR REPLACE VIEW of_notes AS SELECT * FROM notes WHERE true')
    await until(async () => (await nodeFor('TABLE of_notes')) === 'replica-1', 'the free view is known')
  })
})

test('a look-up runs into a lock once, and then leaves out all views that it blocks', async () => {
  await cluster.query('primary', 'CREATE VIEW also_big AS TABLE big; CREATE VIEW unblocked AS TABLE notes')
  const client = new pg.Client(cluster.url('primary'))
  await client.connect()
  onTestFinished(() => client.end())
  await client.query('SET lock_timeout = 100')
  const tries: string[][] = []
  const add = async ({ used }: NameList) => {
    tries.push([...used])
    await client.query('SELECT pg_get_viewdef(oid) FROM pg_class WHERE relname = ANY($1)', [[...used]])
  }
  const query: RunCatalogQuery = text => lastRows(client, text)
  const names = ['of_big', 'unblocked', 'also_big']
  await duringLongMigration(async () => {
    expect(await addBesideLocks(new NameList(names), add, query, new VirtualClock())).toMatchObject({ code: '55P03' })
  })
  expect(tries).toEqual([names, ['unblocked']])
})

test('after DDL, a write has no tables as its scope until the catalog has been checked', async () => {
  await cluster.query('primary', 'CREATE TABLE posts (id int); CREATE TABLE log (id int)')
  await cluster.caughtUp()
  db = await openDatabase(cluster, { scopes: 'tables' })
  await db.session().query('INSERT INTO posts VALUES (1)')
  await knowsTable(db, 'log')
  await cluster.pause('replica-1')
  try {
    await db.pool.query(`
      CREATE FUNCTION log_it() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log VALUES (1); RETURN NULL; END $$;
      CREATE TRIGGER log_it AFTER INSERT ON posts EXECUTE FUNCTION log_it()`)
    const session = db.session()
    await session.query('INSERT INTO posts VALUES (1)')
    await knowsTable(db, 'log')
    expect((await session.query('TABLE log')).rows).toEqual([{ id: 1 }])
  } finally {
    await cluster.resume('replica-1')
  }
})

test.each([
  ['through Tidemark leaves no tenant', 'own'],
  ['by another program leaves none once it is noticed', 'foreign'],
])('a trigger that is added %s', async (_, table) => {
  await cluster.query('primary', `CREATE TABLE ${table}_rows (id int)`)
  db = await openWaiting(cluster, { pool: { max: 1, idleTimeoutMillis: 0 } })
  await db.session().query(`INSERT INTO ${table}_rows VALUES (1)`)
  const migration = `
    CREATE FUNCTION on_insert() RETURNS trigger LANGUAGE plpgsql AS $$
      BEGIN PERFORM set_config('app.tenant', 'ann', false); RETURN NULL; END $$;
    CREATE TRIGGER on_insert AFTER INSERT ON ${table}_rows EXECUTE FUNCTION on_insert()`
  await (table === 'own' ? db.pool.query(migration) : cluster.query('primary', migration))
  try {
    await db.session().query(`INSERT INTO ${table}_rows VALUES (1)`)
    if (table === 'foreign') await until(async () => (await tenantOn('primary')) === '', 'the connection has been reset')
    expect(await tenantOn('primary')).toBe('')
  } finally {
    await cluster.query('primary', 'DROP FUNCTION on_insert CASCADE')
  }
})
