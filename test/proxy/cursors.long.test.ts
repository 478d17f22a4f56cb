/** Which cursors count as writes in the proxy: their client gets a token, and commit wait holds their answer. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { whilePaused } from '../support/replicas.ts'
import { proxyOf } from './fixtures.ts'
import { keepFlushing } from './flushing.ts'
import { RawClient } from './raw-client.ts'

const SECRET = 'a secret of the tests, which is long enough'
const SCHEMA = `CREATE TABLE countries AS SELECT 'Chile'::text AS name; CREATE TABLE visits (n int);
  CREATE FUNCTION visit() RETURNS int LANGUAGE sql AS 'INSERT INTO visits VALUES (1) RETURNING 1';
  CREATE FUNCTION total() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM countries';
  CREATE VIEW visiting AS SELECT visit()`

let cluster: Cluster
let proxy: RunningProxy
let stopFlushing: () => Promise<void>
let holds = 0
const countHold = () => holds++

beforeAll(async () => {
  subscribe('tidemark:acknowledged', countHold)
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  stopFlushing = await keepFlushing(cluster.url('primary'))
  const patient = { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, waitForCatalog: true, logger: { warn() {} } }
  proxy = await openProxy({ nodes: cluster.urls, port: 0, secret: SECRET, guarantee: 'commit-wait', ...patient })
})

afterAll(async () => {
  unsubscribe('tidemark:acknowledged', countHold)
  await Promise.all([proxy?.close(), stopFlushing?.()])
  await cluster?.close()
})

const AS_READ = { hasToken: false, isHeld: false }
const AS_WRITE = { hasToken: true, isHeld: true }
const held = (query: string) => [`declare c no scroll cursor with hold for ${query}`, 'fetch all from c', 'close c']
const inTransaction = (query: string) => ['begin', `declare c cursor for ${query}`, 'fetch all from c', 'commit']

async function effectsOf(client: RawClient, statements: readonly string[]) {
  await client.value("set tidemark.token = 'none'")
  const earlier = holds
  for (const text of statements) await client.value(text)
  return { hasToken: (await client.value('show tidemark.token')) !== 'none', isHeld: holds > earlier }
}

test.each([
  [held('select name from countries')],
  [held("select upper(name), count(*) from countries where name like 'C%' group by 1")],
  [inTransaction('table countries')],
  [['DECLARE /* for */ "cursor for ""x"""BINARY INSENSITIVE CURSOR WITH HOLD FOR(SELECT name FROM countries);']],
])('a cursor that only reads counts as a read: %j', async statements => {
  const client = await RawClient.open(proxy.url)
  const run = () => client.value('close all').then(() => effectsOf(client, statements))
  // The catalog may become uncertain at any time, and then a read records its position.
  await expect.poll(run).toEqual(AS_READ)
})

test.each([
  [inTransaction('select name from countries for update')],
  [inTransaction('select * from (select name from countries for share) locked')],
  [inTransaction('select pg_advisory_xact_lock(1)')],
  [inTransaction('select visit()')],
  [held('select * from visiting')],
  [held('select total()')],
  [['declare c cursor with hold for table countries; insert into visits values (2)']],
])('a cursor that locks, reaches code or comes with a write counts as a write: %j', async statements => {
  expect(await effectsOf(await RawClient.open(proxy.url), statements)).toEqual(AS_WRITE)
})

test.each([[held('table countries')], [inTransaction('table countries')]])(
  'a cursor waits for the check of an uncertain catalog: %j',
  async statements => {
    const withDefaults = await proxyOf({ nodes: cluster.urls, secret: SECRET })
    const client = await RawClient.open(withDefaults.url)
    await expect.poll(() => effectsOf(client, statements)).toEqual(AS_READ)
    const afterMigration = () => client.value("comment on table visits is 'changed'").then(() => effectsOf(client, statements))
    await expect.poll(afterMigration).toEqual(AS_READ)
  },
)

const HIDE = 'create temp view countries as select visit()'

test.each([
  [[HIDE], held('table countries')],
  [[HIDE], inTransaction('table countries')],
  [[HIDE, 'table countries'], held('table countries')],
  [[`do $$ begin execute '${HIDE}'; end $$`], held('table countries')],
  [['set search_path = pg_temp, public', 'create view countries as select visit()'], held('table countries')],
])('a cursor counts as a write while a temporary view may hide its table: %j, %j', async (setup, statements) => {
  const client = await RawClient.open(proxy.url)
  const run = () => effectsOf(client, statements)
  await expect.poll(() => effectsOf(client, held('table countries'))).toEqual(AS_READ)

  for (const text of setup) await client.value(text)
  expect([await run(), await run()]).toEqual([AS_WRITE, AS_WRITE])

  await client.value('drop view pg_temp.countries')
  await expect.poll(() => effectsOf(client, held('table countries'))).toEqual(AS_READ)
})

test('a cursor counts as a read after code that has created no temporary object', async () => {
  const client = await RawClient.open(proxy.url)
  const afterCode = () =>
    client.value("do $$ begin execute 'select 1'; end $$").then(() => effectsOf(client, held('table countries')))
  await expect.poll(afterCode).toEqual(AS_READ)
})

test('a cursor that only reads still pins its transaction', async () => {
  const client = await RawClient.open(proxy.url)
  await expect.poll(() => client.read('table countries')).toBe('Chile from the replica')
  for (const text of ['begin', 'declare c cursor for table countries']) await client.value(text)
  expect(await client.read('table countries')).toBe('Chile from the primary')
  expect(await client.value('fetch all from c')).toBe('Chile')
})

test.each([[held('table countries')], [inTransaction('table countries')]])(
  'the reads of a request do not go back behind its cursor, but the next request is free: %j',
  async statements => {
    const client = await RawClient.open(proxy.url)
    const readVisit = () => client.read('select count(*) from visits where n = 3')
    const readInNewRequest = () => client.value("set tidemark.token = 'none'").then(readVisit)
    await cluster.query('primary', 'delete from visits')
    await cluster.caughtUp()
    await expect.poll(readInNewRequest).toBe('0 from the replica')

    await whilePaused(cluster, async () => {
      await cluster.query('primary', 'insert into visits values (3)')
      await expect.poll(() => effectsOf(client, statements)).toEqual(AS_READ)
      expect(await readVisit()).toBe('1 from the primary')
      await expect.poll(readInNewRequest).toBe('0 from the replica')
    })
  },
)
