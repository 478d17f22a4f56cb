/** A migration changes what a statement does. Nobody gets another user's state by that, and its locks hold up nobody. */
import pg from 'pg'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.js'
import { type Cluster, startCluster } from '../../src/testing/index.js'
import { openDatabase, until } from '../support/database.js'
import { knowsTable } from './setup.js'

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
  db = await openDatabase(cluster, { pool: { max: 1, idleTimeoutMillis: 0 } })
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

test('when Tidemark notices that another program has replaced a function, it resets the connections', async () => {
  await openWithHarmless('pick')
  await cluster.query('primary', `${define('pick', 'VOLATILE', SETS_TENANT)}; CREATE TABLE later ()`)
  await cluster.caughtUp()
  await db.session().query("SELECT pick('ann')")
  expect(await tenantOn('replica')).toBe('ann')
  await knowsTable(db, 'later')
  expect(await tenantOn('replica')).toBe('')
})

test('while the catalog cannot be read, only statements with code of the application stay on the primary', async () => {
  await openWithHarmless('same')
  await duringLongMigration(async () => {
    await db.pool.query(define('same', 'STABLE', 'BEGIN RETURN value; END'))
    expect([await nodeFor("SELECT same('')"), await nodeFor('SELECT count(*) FROM notes')]).toEqual(['primary', 'replica-1'])
  })
  await until(async () => (await nodeFor("SELECT same('')")) !== 'primary', 'the function runs on the replica again')
})

test("a migration's lock piles up no connections, and the operator is told", async () => {
  const warnings: string[] = []
  await duringLongMigration(async () => {
    db = await openDatabase(cluster, { logger: { warn: message => void warnings.push(String(message)) } })
    const waiters = new Set<number>()
    await until(
      async () => {
        await nodeFor('SELECT count(*) FROM notes')
        const waiting = await cluster.query<{ pid: number }>('primary', 'SELECT pid FROM pg_locks WHERE NOT granted')
        expect(waiting.length).toBeLessThan(2)
        for (const { pid } of waiting) waiters.add(pid)
        return waiters.size >= 2
      },
      'Tidemark has tried twice to read the catalog',
      20_000,
    )
  })
  expect(warnings.filter(message => message.includes('holds a lock'))).toHaveLength(1)
  await knowsTable(db, 'notes')
})

test.each([
  ['through Tidemark leaves no tenant', 'own'],
  ['by another program leaves none once it is noticed', 'foreign'],
])('a trigger that is added %s', async (_, table) => {
  await cluster.query('primary', `CREATE TABLE ${table}_rows (id int)`)
  db = await openDatabase(cluster, { pool: { max: 1, idleTimeoutMillis: 0 } })
  const migration = `
    CREATE FUNCTION on_insert() RETURNS trigger LANGUAGE plpgsql AS $$
      BEGIN PERFORM set_config('app.tenant', 'ann', false); RETURN NULL; END $$;
    CREATE TRIGGER on_insert AFTER INSERT ON ${table}_rows EXECUTE FUNCTION on_insert();
    CREATE TABLE after_${table} ()`
  await (table === 'own' ? db.pool.query(migration) : cluster.query('primary', migration))
  try {
    await db.session().query(`INSERT INTO ${table}_rows VALUES (1)`)
    if (table === 'foreign') {
      expect(await tenantOn('primary')).toBe('ann')
      // An unknown name makes Tidemark read the catalog. The option keeps this read off the primary's connection.
      await cluster.caughtUp()
      await db.session().query('TABLE after_foreign', [], { on: 'replica' })
      await until(async () => (await tenantOn('primary')) === '', 'the connection has been reset')
    }
    expect(await tenantOn('primary')).toBe('')
  } finally {
    await cluster.query('primary', 'DROP FUNCTION on_insert CASCADE')
  }
})
