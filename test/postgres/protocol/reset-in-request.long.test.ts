/** The reset after a write with a trigger travels in the write's request. The next user finds nothing that the trigger left. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase } from '../../support/database.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query(
    'primary',
    `CREATE ROLE other;
     CREATE SEQUENCE numbers;
     CREATE TABLE orders (command text);
     CREATE FUNCTION obey() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN EXECUTE NEW.command; RETURN NEW; END';
     CREATE TRIGGER obey AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION obey();
     CREATE FUNCTION run(command text) RETURNS int LANGUAGE plpgsql AS 'BEGIN EXECUTE command; RETURN 1; END';
     -- ts_stat() runs a query. Under another name it looks harmless, so only the guard protects the next user.
     CREATE FUNCTION words(text, OUT text, OUT int, OUT int) RETURNS SETOF record STABLE LANGUAGE internal AS 'ts_stat1';
     CREATE FUNCTION sly(command text) RETURNS int STABLE LANGUAGE plpgsql AS
       $$ BEGIN PERFORM words('SELECT run(' || quote_literal(command) || ')::text::tsvector'); RETURN 1; END $$`,
  )
})
afterAll(() => cluster?.close())

const STATE = {
  name: 'state',
  text: `SELECT pg_backend_pid() AS pid, current_user AS role, coalesce(current_setting('app.tenant', true), '') AS tenant,
    (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory') AS locks,
    (SELECT count(*) FROM pg_class WHERE relpersistence = 't') AS temporary,
    (SELECT count(*) FROM pg_listening_channels()) AS channels,
    (SELECT count(*) FROM pg_prepared_statements WHERE from_sql) AS prepared`,
}

async function open() {
  const db = await openDatabase(cluster, { pool: { max: 1 }, waitForCatalog: true })
  onTestFinished(() => db.close())
  const state = async () => (await db.session().query(STATE, [], { on: 'primary' })).rows[0]
  const order = async (command: string) => {
    const session = db.session()
    await session.query('INSERT INTO orders VALUES ($1)', [command]).finally(() => {
      expect([session.history.uncertain, session.history.writes.isZero]).toEqual([false, false])
    })
  }
  return { db, state, order }
}

test.each([
  "SET app.tenant = 'ann'",
  'SET ROLE other',
  'SELECT pg_advisory_lock(1)',
  'CREATE TEMP TABLE mine ()',
  'LISTEN news',
  'PREPARE mine AS SELECT 1',
  'DEALLOCATE ALL',
])('after %s, the connection is as before', async command => {
  const { state, order } = await open()
  const before = await state()
  for (const _ of [1, 2]) await order(command)
  expect(await state()).toEqual(before)
})

const LOCK = 'SELECT pg_advisory_lock(1)'
const replacing = (name: string, by: string) => `DEALLOCATE ${name}; PREPARE ${name} AS ${by}`
const SPOILS_UNLOCK = ['DEALLOCATE ALL', replacing('tidemark_unlock', 'SELECT 1'), replacing('tidemark_unlock', 'SELECT $1::int')]
const SPOILS_RESET = [...SPOILS_UNLOCK, 'DEALLOCATE tidemark_list', replacing('tidemark_list', 'SELECT WHERE false')]

test.each(SPOILS_RESET)('a trigger that runs %s fails nothing and leaves nothing', async command => {
  const { state, order } = await open()
  const before = await state()

  await order(`${LOCK}; ${command}`)
  expect(await state()).toEqual(before)
})

test.each(SPOILS_UNLOCK)('a read that runs %s succeeds and leaves no lock', async command => {
  const { db } = await open()
  await cluster.caughtUp()
  const read = async (text: string) => (await db.session().query(text, [], { on: 'replica' })).rows
  await read("SELECT sly('SELECT')")

  expect(await read(`SELECT sly('${LOCK}; ${command}')`)).toEqual([{ sly: 1 }])
  expect(await read("SELECT FROM pg_locks WHERE locktype = 'advisory'")).toEqual([])
})

test.each(['DISCARD ALL', 'DEALLOCATE ALL', 'SET ROLE other'])('clients that send %s keep their connection', async text => {
  const { db, state } = await open()
  const before = await state()

  for (const _ of [1, 2]) {
    const client = await db.session().pool.connect()
    for (const each of [text, LOCK]) await client.query(each)
    client.release()
    expect(await state()).toEqual(before)
  }
})

test('a trigger that fails leaves no lock', async () => {
  const { state, order } = await open()
  const before = await state()
  await expect(order('SELECT 1 / (length(pg_advisory_lock(1)::text))')).rejects.toThrow('division by zero')
  expect(await state()).toEqual(before)
})

test("the application's set-up is repeated", async () => {
  const { db, state, order } = await open()
  db.pool.on('connect', client => client.query("SET app.tenant = 'of the pool'"))
  await order("SET app.tenant = 'ann'")
  expect(await state()).toMatchObject({ tenant: 'of the pool' })
})
