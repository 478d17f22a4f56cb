/** A client of the proxy gets what a direct connection of the same age gets, whatever happens on the servers meanwhile. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openProxy, type ProxyOptions, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { keepFlushing } from './flushing.ts'
import { describeStatement, RawClient, run } from './raw-client.ts'

const USERS = ['plain', 'greeted', 'moved', 'added', 'locked']
const ON_LOGIN = 'CREATE EVENT TRIGGER on_login ON login EXECUTE FUNCTION on_login()'
const SCHEMA = `
  ${USERS.map(user => `CREATE ROLE ${user} LOGIN PASSWORD 'pw';`).join('')}
  ALTER ROLE moved SET app.tenant = 'a';
  CREATE TABLE docs (tenant text); INSERT INTO docs VALUES ('a'), ('b');
  ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
  CREATE POLICY own ON docs USING (coalesce(current_setting('app.tenant', true), '') IN ('', tenant));
  CREATE VIEW computed AS SELECT current_setting('app.' || 'tenant', true) AS tenant;
  CREATE FUNCTION on_login() RETURNS event_trigger LANGUAGE plpgsql AS
    $$ BEGIN IF session_user = 'greeted' THEN PERFORM set_config('app.tenant', 'a', false); END IF; END $$;
  ${ON_LOGIN};
  CREATE FUNCTION touch() RETURNS int STABLE LANGUAGE sql AS 'SELECT 1';
  CREATE SCHEMA other; GRANT USAGE ON SCHEMA other TO PUBLIC;
  CREATE FUNCTION other.touch() RETURNS text LANGUAGE sql AS $$ SELECT set_config('app.tenant', 'b', false) $$;
  CREATE EXTENSION pg_trgm; CREATE TABLE words AS SELECT 'postgres' AS word;
  CREATE TABLE three AS SELECT generate_series(1, 3) AS n; CREATE TABLE orders (n int);
  CREATE TABLE items (id int, price bigint); INSERT INTO items VALUES (1, 50), (2, 500);
  CREATE TABLE stamped (at timestamptz);
  CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.at = now(); RETURN NEW; END';
  CREATE TRIGGER stamp BEFORE INSERT ON stamped FOR EACH ROW EXECUTE FUNCTION stamp();
  CREATE VIEW own_statements AS SELECT name, generic_plans FROM pg_prepared_statements;
  CREATE FUNCTION spoil(command text) RETURNS void LANGUAGE plpgsql AS
    $$ BEGIN EXECUTE format(command, (SELECT name FROM own_statements)); END $$;
  GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC`
const DOCS = "select string_agg(tenant, ',' order by tenant) from docs"
const READ = 'select count(*) from three'

let cluster: Cluster
let proxy: RunningProxy
let stopFlushing: () => Promise<void>
const log: string[] = []

const start = (options: Partial<ProxyOptions> = {}) =>
  openProxy({
    nodes: cluster.urls,
    port: 0,
    waitMs: 60_000,
    pollTimeoutMs: 30_000,
    connectTimeoutMs: 60_000,
    users: new Map(USERS.map(user => [user, 'pw'])),
    logger: { warn: line => void log.push(line) },
    ...options,
  })

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off', shared_preload_libraries: 'pg_stat_statements' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  proxy = await start()
  stopFlushing = await keepFlushing(cluster.url('primary'))
})
afterAll(async () => {
  await Promise.all([proxy?.close(), stopFlushing?.()])
  await cluster?.close()
})

const urlOf = (username: string, pathname = '/postgres') =>
  Object.assign(new URL(proxy.url), { username, password: 'pw', pathname }).href
const connect = (user = 'plain') => RawClient.open(urlOf(user))

/** Repeats the read until a replica serves it. Every answer on the way must be right. */
async function expectOnReplica(client: RawClient, text: string, value: string): Promise<void> {
  const wrong: unknown[] = []
  const server = async () => {
    const answer = await client.value(text)
    if (answer !== value) wrong.push(answer)
    return client.last()
  }
  await expect.poll(server).toBe('replica')
  expect(wrong).toEqual([])
}

async function reload(node: string, name: string, value: string): Promise<void> {
  const apply = async (text: string) => {
    for (const each of ['select show_limit()', text, 'select pg_reload_conf()']) await cluster.query(node, each)
  }
  await apply(`alter system set ${name} = '${value}'`)
  onTestFinished(() => apply('alter system reset all'))
}

async function restartPrimary(): Promise<void> {
  await stopFlushing()
  await cluster.restart('primary')
  stopFlushing = await keepFlushing(cluster.url('primary'))
  await expectOnReplica(await connect(), READ, '3')
}

describe("a replica has the settings of the primary's session", () => {
  test('those of a login trigger', async () => expectOnReplica(await connect('greeted'), DOCS, 'a'))

  test('those that its role had at the login', async () => {
    const [moved, added] = [await connect('moved'), await connect('added')]
    await cluster.query('primary', "alter role moved set app.tenant = 'b'; alter role added set app.tenant = 'b'")
    await cluster.caughtUp()
    await expectOnReplica(moved, DOCS, 'a')
    // A session cannot lose a setting again, so this read stays on the primary.
    // While a check of the catalog is late, the replica is not even tried, and nothing is logged.
    const answers = new Set<string>()
    const logAfterRead = async () => {
      answers.add(await added.read(DOCS))
      return log.join()
    }
    await expect.poll(logAfterRead).toContain("cannot get the primary's app.tenant")
    expect([...answers]).toEqual(['a,b from the primary'])
    await expectOnReplica(added, READ, '3')
  })

  test('those of a function that SET LOCAL search_path has found', async () => {
    const client = await connect()
    await expectOnReplica(client, 'select touch() from three', '1')
    await expectOnReplica(client, DOCS, 'a,b')
    for (const text of ['begin', 'set local search_path = other', 'select touch()', 'commit']) await client.value(text)
    await expectOnReplica(client, DOCS, 'b')
  })

  test('those of an extension, which only the primary has reloaded', async () => {
    const similar = "select count(*) from words where word % 'pos'"
    const client = await connect()
    await expectOnReplica(client, similar, '1')
    const admin = await RawClient.open(cluster.url('primary'))
    onTestFinished(async () => void (await cluster.query('primary', 'alter system reset all')))
    for (const text of ['select show_limit()', 'alter system set pg_trgm.similarity_threshold = 0.9', 'select pg_reload_conf()'])
      await admin.value(text)
    await expect.poll(() => client.read(similar)).toBe('0 from the replica')
  })

  test('not those that only the replica has reloaded', async () => {
    const client = await connect()
    const time = "select '2020-01-02 00:00Z'::timestamptz at time zone 'UTC' from three"
    await expectOnReplica(client, time, '2020-01-02 00:00:00')
    await reload('replica-1', 'datestyle', 'German')
    await expect.poll(() => cluster.query('replica-1', 'show datestyle')).toEqual([{ DateStyle: 'German, DMY' }])
    await expect.poll(() => client.read(time)).toBe('2020-01-02 00:00:00 from the replica')
  })

  test('a reload of the isolation level ends the replica reads of transactions', async () => {
    const client = await connect()
    const server = async () => {
      for (const text of ['rollback', 'begin', READ]) await client.value(text)
      return client.value('show tidemark.last')
    }
    await expect.poll(server).toMatch(/^replica/)
    await reload('primary', 'default_transaction_isolation', 'repeatable read')
    const level = () => cluster.query('primary', "select current_setting('default_transaction_isolation') as level")
    await expect.poll(level).toEqual([{ level: 'repeatable read' }])
    // The proxy trusts a server's settings for less than a second. Its first answer may have been under way already.
    for (const _ of [1, 2]) {
      await cluster.query('primary', 'select pg_sleep(1)')
      await server()
    }
    expect(await server()).toMatch(/^primary/)
    await expect.poll(server).toMatch(/^primary .* repeatable read/)
  })

  test('a computed name keeps its read on the primary', async () => {
    const client = await connect('greeted')
    const why = async () => `${await client.value('table computed')}, ${await client.value('show tidemark.last')}`
    await expect.poll(why).toMatch(/^a, primary .* setting whose name is not known/)
  })

  test('a trigger that stamps a row costs no replica read', async () => {
    const client = await connect()
    await client.value('insert into stamped default values')
    await expectOnReplica(client, DOCS, 'a,b')
  })
})

describe("the proxy's own statements", () => {
  test('if the deferred BEGIN fails, the write behind it does not run', async () => {
    const relay = await tcpProxy(portOf(cluster.url('primary')))
    const own = await start({ nodes: [withPort(cluster.url('primary'), relay.port)] })
    onTestFinished(() => own.close().then(() => relay.close()))
    const client = await RawClient.open(own.url)
    relay.onRequest = chunk => void (chunk.includes('BEGIN WORK') && chunk.write('X', chunk.indexOf('BEGIN WORK')))
    expect(await client.query('BEGIN WORK')).toEqual(['C BEGIN', 'Z T'])
    expect(await client.query('insert into orders values (1)')).toEqual(['E ERROR 42601', 'Z E'])
    expect(await client.query('insert into orders values (2)')).toEqual(['E ERROR 25P02', 'Z E'])
    expect(await client.query('commit')).toEqual(['C ROLLBACK', 'Z I'])
    expect(await cluster.query('primary', 'table orders')).toEqual([])
  })

  test.each(['savepoint tidemark', 'rollback to tidemark'])('if "%s" fails, the client gets that error', async text => {
    const relay = await tcpProxy(portOf(cluster.url('primary')))
    const own = await start({ nodes: [withPort(cluster.url('primary'), relay.port), ...cluster.urls.slice(1)] })
    onTestFinished(() => own.close().then(() => relay.close()))
    const client = await RawClient.open(own.url)
    await expect.poll(() => client.read(READ)).toBe('3 from the replica')

    // Only the replica prepares this statement. The primary gets it behind a savepoint, before the first write.
    await client.value('begin')
    await client.value(READ)
    client.send(parse('s', READ), describeStatement('s'), SYNC)
    await client.until()
    relay.onRequest = chunk => void (chunk.includes(text) && chunk.write('X', chunk.indexOf(text)))

    expect(await client.query('insert into orders values (1)')).toEqual(['E ERROR 42601', 'Z E'])
    expect(await client.query('insert into orders values (2)')).toEqual(['E ERROR 25P02', 'Z E'])
    expect(await client.query('commit')).toEqual(['C ROLLBACK', 'Z I'])
    client.send(...run('s'), SYNC)
    expect((await client.until()).slice(-2)).toEqual(['C SELECT 1', 'Z I'])
    expect(await cluster.query('primary', 'table orders')).toEqual([])
  })

  test('if they fail at the login, the primary serves, and the log says why', async () => {
    await cluster.query('primary', 'create database hardened')
    const owner = await RawClient.open(Object.assign(new URL(cluster.url('primary')), { pathname: '/hardened' }).href)
    await owner.value('create table one as select 1; grant all on one to plain; revoke all on function encode from public')
    const client = await RawClient.open(urlOf('plain', '/hardened'))
    const why = async () => `${await client.value('table one')}, ${await client.value('show tidemark.last')}`
    await expect.poll(why).toMatch(/^1, primary .* settings could not be read/)
    expect(log.filter(line => line.includes('permission denied for function encode'))).toHaveLength(1)
  })

  test('a new client with one SET costs the primary three, and no scan of pg_settings', async () => {
    await cluster.query('primary', 'create extension pg_stat_statements')
    const ours = `select sum(calls)::int as calls, bool_or(query like '%pg_settings%') as scans from pg_stat_statements
      where userid = 'plain'::regrole and query not like 'set timezone%' and query not like '%from three%'`
    // A reload of an earlier test costs one more.
    const cost = async () => {
      await cluster.query('primary', 'select pg_stat_statements_reset()')
      const client = await connect()
      await client.value("set timezone = 'Asia/Tokyo'")
      return [await client.read(READ), ...(await cluster.query('primary', ours))]
    }
    await expect.poll(cost).toEqual(['3 from the replica', { calls: 3, scans: false }])
  })
})

describe('the prepared query for the settings', () => {
  /** Each transaction must succeed and show its own tenant, wherever it reads. */
  async function expectTenantsOnReplica(client: RawClient): Promise<void> {
    const isOnReplica = async (tenant: string) => {
      for (const text of ['begin read only', `select set_config('app.tenant', '${tenant}', true)`]) await client.value(text)
      expect(await client.value(DOCS)).toBe(tenant)
      const server = await client.last()
      expect(await client.query('commit')).toEqual(['C COMMIT', 'Z I'])
      return server === 'replica'
    }
    for (const tenant of ['a', 'b', 'a']) await until(() => isOnReplica(tenant), 'the replica serves')
  }

  test.each(['discard all', 'deallocate all', 'set role plain'])('is reused, also after %s', async text => {
    const client = await connect()
    await expectTenantsOnReplica(client)
    await client.value(text)
    await expectTenantsOnReplica(client)

    expect(await client.value('/* tidemark: primary */ select generic_plans >= 3 from own_statements')).toBe('t')
  })

  test("is not among the client's prepared statements", async () => {
    const client = await connect()
    await expectTenantsOnReplica(client)

    expect(await client.value('select count(*) from pg_prepared_statements')).toBe('0')
    await expectTenantsOnReplica(client)
  })

  test.each(['deallocate all', 'deallocate %1$I; prepare %1$I as select 1'])(
    'fails nothing if a function runs %s',
    async command => {
      const client = await connect()
      await expectTenantsOnReplica(client)
      const earlierLines = log.length

      await client.value(`select spoil('${command}')`)

      await expectTenantsOnReplica(client)
      expect(log.slice(earlierLines).join()).not.toContain('settings cannot be read')
    },
  )
})

test('a read that waits for a lock on a replica moves to the primary', async () => {
  const client = await RawClient.open(urlOf('plain'), { 'tidemark.guarantee': 'eventual' })
  await expectOnReplica(client, READ, '3')
  const migration = await RawClient.open(cluster.url('primary'))
  await migration.value('begin; lock three')
  await expect.poll(() => cluster.query('replica-1', "select from pg_locks where mode = 'AccessExclusiveLock'")).toHaveLength(1)
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  await migration.value('commit')
  expect(await client.read(READ)).toBe('3 from the primary')
})

test("the reads on the primary are counted as the servers count them, and a user sees its own statements' reasons", async () => {
  const [client, other] = [await connect(), await connect('greeted')]
  const counted = 'select count(*) from orders where n = 77'
  await expectOnReplica(client, counted, '0')
  for (const node of cluster.nodes) await cluster.query(node, 'select pg_stat_statements_reset()')
  const before = proxy.db.stats().reads
  for (const text of [counted, 'begin', counted, 'lock orders in share mode', counted, `${counted}; ${counted}`, 'commit'])
    await client.value(text)
  const after = proxy.db.stats().reads
  const calls = "select coalesce(sum(calls), 0)::int as n from pg_stat_statements where query like '%from orders where n%'"
  const [onPrimary, onReplica] = await Promise.all(
    cluster.nodes.map(async node => (await cluster.query(node, calls))[0]!.n as number),
  )
  const sum = ({ onPrimary }: typeof before.timeMs) => Object.values(onPrimary).reduce((all, each) => all + each, 0)
  expect(sum(after) - sum(before)).toBe(onPrimary)
  expect(after.total - before.total).toBe(onPrimary! + onReplica!)
  expect(await client.query('show tidemark.reasons')).toContainEqual(
    expect.stringMatching(/^D 3\|transaction\|select count\(\*\) from orders where n = 1\|[\d.]+$/),
  )
  expect(after.timeMs.onPrimary.transaction).toBeGreaterThan(before.timeMs.onPrimary.transaction ?? 0)
  expect(after.timeMs.total - before.timeMs.total).toBeGreaterThan(sum(after.timeMs) - sum(before.timeMs))
  expect((await other.query('show tidemark.reasons')).join()).not.toContain('orders')
  const totals = (await other.query('show tidemark.totals')).filter(line => line[0] === 'D').map(line => line.slice(2).split('|'))
  const counts = Object.fromEntries(totals.map(([count, , server, reason]) => [reason || server, Number(count)]))
  expect(counts).toEqual({ replica: after.total - sum(after), ...after.onPrimary })
  expect(totals.reduce((all, [, percent]) => all + Number(percent), 0)).toBeCloseTo(100, 0)
  expect(totals.reduce((all, row) => all + Number(row.at(-1)), 0)).toBeCloseTo(100, 0)
})

describe('after a restart of the primary', () => {
  beforeAll(async () => void (await cluster.query('primary', 'drop event trigger on_login')))
  const int8 = (value: number) => Buffer.from(BigInt(value).toString(16).padStart(16, '0'), 'hex')

  test('a prepared statement keeps the types of its parameters, there and on a replica', async () => {
    const client = new pg.Client(urlOf('plain')).on('error', () => {})
    await client.connect()
    onTestFinished(() => client.end())
    const text = 'select id from items where price > $1'
    const dear = async () => (await client.query({ name: 'dear', text, values: [int8(100)] })).rows
    const add = (id: number) => client.query({ name: 'add', text: 'insert into items values ($1, $2)', values: [id, int8(70)] })
    await client.query('begin isolation level repeatable read')
    for (const step of [dear, () => add(3), () => client.query('commit')]) await step()
    await cluster.query('primary', 'alter table items alter price type double precision')
    const last = async () => (await client.query('show tidemark.last')).rows[0]['tidemark.last'].split(' ')[0]
    await expect.poll(async () => [await dear(), await last()]).toEqual([[{ id: 2 }], 'replica'])
    await restartPrimary()
    await add(4)
    expect(await cluster.query('primary', 'select price from items where id = 4')).toEqual([{ price: 70 }])
  })

  test('a session goes on with its own settings, unless its login may give it others now, or is refused', async () => {
    await cluster.query('primary', ON_LOGIN)
    const greeted = await connect('greeted')
    await cluster.query('primary', 'drop event trigger on_login')
    const [plain, moved, locked] = [await connect(), await connect('moved'), await connect('locked')]
    await plain.value(`set timezone = '${await plain.value('show timezone')}'; set app.tenant = 'b'; set xmloption to default`)
    for (const client of [plain, locked]) await expectOnReplica(client, READ, '3')
    await cluster.query('primary', "alter role moved set app.tenant = 'c'")
    await restartPrimary()
    await cluster.query('primary', 'alter role locked nologin')
    expect(await plain.value('update docs set tenant = tenant returning tenant')).toBe('b')
    const sources = "select string_agg(source, ',' order by name) from pg_settings where name in ('TimeZone', 'xmloption')"
    expect(await plain.value(sources)).toBe('session,default')
    const codes = new Map([
      [greeted, '08006'],
      [moved, '08006'],
      [locked, '28000'],
    ])
    for (const [client, code] of codes) {
      client.send(query(READ))
      expect(await client.until()).toEqual([`E FATAL ${code}`, 'closed'])
    }
  })
})
