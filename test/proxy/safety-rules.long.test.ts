/** Rules of the proxy's router, one in each test. `npm run mutants` shows that a test fails without its rule. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { openProxy, type ProxyOptions, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { bind, execute, FLUSH, parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'
import { keepFlushing } from './flushing.ts'
import { extended, RawClient } from './raw-client.ts'

const SCHEMA = `
  CREATE TABLE three AS SELECT generate_series(1, 3) AS n; CREATE TABLE notes (id int);
  CREATE VIEW computed AS SELECT current_setting('app.' || 'tenant', true) AS tenant;
  CREATE ROLE unchecked LOGIN PASSWORD 'pw'; GRANT SELECT ON three TO unchecked;
  REVOKE ALL ON FUNCTION pg_postmaster_start_time FROM PUBLIC`
const READ = 'select count(*) from three'
const EVENTUAL = { 'tidemark.guarantee': 'eventual' }
const add = (id: number) => `insert into notes values (${id})`
const look = (id: number) => `select count(*) from notes where id = ${id}`

let cluster: Cluster
/** A read waits for a replica, so the primary serves only what it must. */
let proxy: RunningProxy
let stopFlushing: () => Promise<void>

function start(options: Partial<ProxyOptions> = {}): Promise<RunningProxy> {
  const patient = { waitMs: 3_600_000, pollTimeoutMs: 30_000, connectTimeoutMs: 30_000, waitForCatalog: true }
  return openProxy({ nodes: cluster.urls, port: 0, logger: { warn() {} }, ...patient, ...options })
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2, settings: { autovacuum: 'off' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  proxy = await start({ users: new Map([['unchecked', 'pw']]) })
  stopFlushing = await keepFlushing(cluster.url('primary'))
})
afterAll(async () => {
  await Promise.all([proxy?.close(), stopFlushing?.()])
  await cluster?.close()
})

/** The control of each test: this client does read from replicas. */
async function connect(url = proxy.url, parameters = {}): Promise<RawClient> {
  const client = await RawClient.open(url, parameters)
  await expect.poll(() => client.read(look(0))).toBe('0 from the replica')
  return client
}

const untilBlocked = () => expect.poll(() => cluster.query('primary', 'select from pg_locks where not granted')).toHaveLength(1)

async function why(client: RawClient): Promise<string | undefined> {
  expect(await client.value(READ)).toBe('3')
  return client.value('show tidemark.last')
}

test.each([
  ['takes a lock', '', [query('select pg_advisory_lock(1) from three')]],
  ["queries the server's role", '', [query('select pg_is_in_recovery() from three')]],
  ['reads a setting of unknown name', '', [query('table computed')]],
  ['draws random numbers after a seed', 'select setseed(0.5)', [query('select random() from three')]],
  ["reads its transaction's time", 'begin', [query('select now() from three')]],
  ['is followed by a simple query, and not by Sync', '', [...extended(READ), query(READ)]],
  ['names a portal in a transaction', 'begin', [parse('', READ), bind('p', ''), execute('p'), SYNC]],
  ['leaves a portal unread', 'begin', [parse('', READ), bind('', ''), execute(''), bind('', ''), SYNC]],
])('the primary serves a read that %s', async (_, before, messages) => {
  const client = await connect()
  await client.value(before)
  client.send(...messages)
  expect((await client.until()).filter(line => line[0] === 'E')).toEqual([])
  expect(await client.last()).toBe('primary')
})

test('no replica is tried for a transaction that keeps its snapshot', async () => {
  const client = await connect()
  for (const text of ["set default_transaction_isolation = 'repeatable read'", 'begin']) await client.value(text)
  expect(await why(client)).toMatch(/^primary .* the isolation level is repeatable read/)
})

test('a read sees the uncommitted write of its own request', async () => {
  const client = await connect()
  client.send(...extended(add(1)), FLUSH)
  await client.until('C')
  client.send(...extended(look(1)), SYNC)
  expect(await client.until()).toContain('D 1')
  expect(await client.value('show tidemark.last')).toMatch(/^primary .* an earlier part of the request ran there/)
})

test('a write behind a failed Parse does not run', async () => {
  const [client, blocker] = [await connect(), await RawClient.open(cluster.url('primary'))]
  await blocker.value('begin; lock three')
  client.send(parse('s', 'select nothing from three'), FLUSH)
  await untilBlocked()
  client.send(...extended('create table never ()'), SYNC)
  // By the time that another client is served, the proxy has seen all of these messages.
  await connect()
  await blocker.value('commit')
  expect(await client.until()).toEqual(['E ERROR 42703', 'Z I'])
  expect(await client.query('table never')).toContain('E ERROR 42P01')
})

test('a read does not overtake a write that waits for a lock', async () => {
  const [client, blocker] = [await connect(), await RawClient.open(cluster.url('primary'))]
  await blocker.value('select pg_advisory_lock(2)')
  client.send(query('with lock as (select pg_advisory_xact_lock(2)) insert into notes select 2 from lock'), query(look(2)))
  await untilBlocked()
  await connect()
  await blocker.value('select pg_advisory_unlock(2)')
  expect((await client.until('Z', 2)).filter(line => 'CD'.includes(line[0]!))).toEqual(['C INSERT 0 1', 'D 1', 'C SELECT 1'])
})

test('with eventual, a transaction that may write reads no old state', async () => {
  const hasty = await start({ nodes: cluster.urls.slice(0, 2), waitMs: 0 })
  onTestFinished(() => hasty.close())
  const client = await connect(hasty.url, EVENTUAL)
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  await cluster.query('primary', add(3))
  await client.value('begin')
  expect(await client.read(look(3))).toBe('1 from the primary')
  for (const text of ['rollback', 'begin read only', 'set transaction read write']) await client.value(text)
  expect(await client.read(look(3))).toBe('1 from the primary')
  const readOnly = async () => {
    for (const text of ['rollback', 'begin', 'set transaction read only']) await client.value(text)
    return client.read(look(3))
  }
  await expect.poll(readOnly).toBe('0 from the replica')
})

test('with eventual, a transaction stays on its replica', async () => {
  const open = () => connect(proxy.url, EVENTUAL)
  const [client, control, ...sleepers] = await Promise.all([open(), open(), open(), open()])
  const serverOf = async (reader: RawClient) => (await why(reader))!.split(': ')[0]
  const sleeping = () =>
    Promise.all(cluster.replicas.map(node => cluster.query(node, "select from pg_stat_activity where wait_event = 'PgSleep'")))
  // A read goes to the replica that is less busy.
  const occupy = async (at: 0 | 1) => {
    await expect.poll(() => sleepers[at].read('select pg_sleep(0) from three')).toMatch(/from the replica$/)
    sleepers[at].send(query('select pg_sleep(600) from three'))
    onTestFinished(() => sleepers[at].server.cancel())
    await expect.poll(async () => (await sleeping()).filter(rows => rows.length > 0)).toHaveLength(at + 1)
  }
  await occupy(0)
  await client.value('begin read only')
  const first = await serverOf(client)
  await occupy(1)
  await sleepers[0].server.cancel()
  await sleepers[0].until()
  const other = await serverOf(control)
  expect(first).toMatch(/^replica/)
  expect(other).toMatch(/^replica/)
  expect(other).not.toBe(first)
  expect(await serverOf(client)).toBe(first)
})

test('the primary serves a user whose connection cannot be checked', async () => {
  const client = await RawClient.open(Object.assign(new URL(proxy.url), { username: 'unchecked', password: 'pw' }).href)
  expect(await why(client)).toMatch(/^primary .* its database user lacks permission to check a connection/)
})

test.skipIf(pgBouncerMissing)('the primary serves a client whose session is behind a pooler', async () => {
  const pooler = await startPgBouncer(cluster.url('primary'))
  onTestFinished(() => pooler.close())
  const own = await start({ nodes: [pooler.url, cluster.url('replica-1')] })
  onTestFinished(() => own.close())
  expect(await why(await RawClient.open(own.url))).toMatch(/^primary .* it is behind a pooler/)
})
