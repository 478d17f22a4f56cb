/**
 * Where the proxy runs each statement, and that a client cannot tell. Through `proxy`, a read waits for the replica, so the
 * primary serves only what it must. Through `hasty`, no read waits.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tableLogGrantsFor } from '../../src/engines/postgres/server/grants/table-log-grants.ts'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { FLUSH, FRONT, parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { keepFlushing } from './flushing.ts'
import { describePortal, describeStatement, extended, fetchRows, RawClient, run } from './raw-client.ts'

const SCHEMA = `
  CREATE TABLE three AS SELECT generate_series(1, 3) AS n; CREATE TABLE notes (n int); CREATE TABLE loaded (n int);
  CREATE TABLE growing AS SELECT 1 AS a; CREATE TABLE busy (n int); CREATE TABLE changes (at timestamptz);
  CREATE TABLE secrets (tenant text); INSERT INTO secrets VALUES ('ann'), ('bob');
  ALTER TABLE secrets ENABLE ROW LEVEL SECURITY;
  CREATE POLICY own ON secrets USING (tenant = current_setting('app.tenant', true));
  CREATE FUNCTION become(who text) RETURNS text LANGUAGE sql AS $$ SELECT set_config('app.' || 'tenant', who, false) $$;
  CREATE FUNCTION travel() RETURNS text LANGUAGE sql AS $$ SELECT set_config('TimeZone', 'Asia/Tokyo', false) $$;
  CREATE TABLE visits (who text);
  CREATE FUNCTION on_visit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM become(NEW.who); RETURN NULL; END';
  CREATE TRIGGER visit AFTER INSERT ON visits FOR EACH ROW EXECUTE FUNCTION on_visit();
  CREATE FUNCTION largest() RETURNS int STABLE LANGUAGE sql AS 'SELECT max(n) FROM three';
  CREATE FUNCTION page(c refcursor) RETURNS refcursor STABLE LANGUAGE plpgsql AS 'BEGIN OPEN c FOR TABLE three; RETURN c; END';
  CREATE VIEW clock AS SELECT now() AS at;
  CREATE ROLE app LOGIN PASSWORD 'app'; GRANT ALL ON ALL TABLES IN SCHEMA public TO app`
const READ = 'select count(*) from three'
const SECRETS = "select string_agg(tenant, ',') from secrets"
const PATIENT = { port: 0, pollTimeoutMs: 30_000, connectTimeoutMs: 30_000, waitForCatalog: true }

let cluster: Cluster
let proxy: RunningProxy
let hasty: RunningProxy
let stopFlushing: () => Promise<void>

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  const options = { ...PATIENT, nodes: cluster.urls }
  proxy = await openProxy({ ...options, waitMs: 3_600_000, users: new Map([['app', 'app']]) })
  hasty = await openProxy({ ...options, waitMs: 0, deferBegin: false })
  stopFlushing = await keepFlushing(cluster.url('primary'))
})
afterAll(async () => {
  await Promise.all([proxy?.close(), hasty?.close(), stopFlushing?.()])
  await cluster?.close()
})

const connect = (parameters?: Record<string, string>) => RawClient.open(proxy.url, parameters)
/** A user without the right to see which history a replica follows. */
const connectAsApp = () => RawClient.open(Object.assign(new URL(proxy.url), { username: 'app', password: 'app' }).href)

/** Messages, then the types of the answers to wait for, and how many of them. */
type Turn = readonly [messages: readonly Buffer[], until?: string, count?: number]
const simple = (...texts: string[]) => texts.map((text): Turn => [[query(text)]])
const copyData = (text: string) => wire.message(FRONT.copyData, text)
const COPY_DONE = wire.message(FRONT.copyDone)
const firstRow = (name: string, ...values: string[]) => [wire.bind('', name, values), fetchRows('', 1)]
const NTH = 'select n from three where n = $1'

/** Each with the server that must have run the last statement. */
const CONVERSATIONS: Record<string, readonly [string, ...Turn[]]> = {
  'a simple query': ['replica', ...simple('', ';', `${READ}; select 2`)],
  'a ping': ['primary', ...simple(READ, 'SELECT 1')],
  'a built-in function': ['primary', ...simple(READ, 'select pg_sleep(0)')],
  'a function that reads a table': ['replica', ...simple('select largest()')],
  "a function's cursor": ['primary', ...simple('begin', READ, "select page('p')", READ, 'fetch all from p')],
  "a function's cursor that ends with its statement": ['replica', ...simple("select page('p')")],
  'an empty ping': ['primary', ...simple(READ), [[...extended(''), SYNC]]],
  'a ping in a transaction': ['replica', ...simple('begin', 'SELECT 1', READ)],
  'a named statement on both servers': [
    'primary',
    [[parse('s', NTH), ...run('s', '1'), SYNC]],
    ...simple('begin isolation level repeatable read'),
    [[...run('s', '2'), SYNC]],
  ],
  'Parse and Bind with a Sync between': ['replica', [[parse('', NTH), describeStatement(''), SYNC]], [[...run('', '2'), SYNC]]],
  'Describe with Flush': ['replica', [[parse('s', NTH), describeStatement('s'), FLUSH], 'T'], [[...run('s', '2'), SYNC]]],
  'an error before Flush': [
    'replica',
    [[parse('s', 'select nothing'), describeStatement('s'), FLUSH], 'E'],
    [[query('select 1'), ...run('s'), SYNC]],
    ...simple(READ),
  ],
  'stray data of COPY behind such an error': [
    'replica',
    [[describeStatement('none'), FLUSH, COPY_DONE, wire.close('S', ''), SYNC]],
    ...simple(READ),
  ],
  'a simple query that an error skips': [
    'replica',
    [[parse('s', READ), ...run('s'), SYNC]],
    [[wire.execute('none'), query(READ), ...extended('execute s'), SYNC]],
    ...simple(READ),
  ],
  'an error without Flush or Sync': [
    'replica',
    [[...extended(READ), ...extended('select 1 / (2 - n) from three')], 'E'],
    [[...extended(READ), SYNC]],
    ...simple(READ),
  ],
  'a Sync that comes later': ['replica', [[...extended('begin'), FLUSH], 'C'], [[SYNC]], ...simple(READ), [[SYNC]]],
  'a name that is taken, closed and taken again': [
    'replica',
    [[parse('s', 'select 1 from three'), ...run('s'), SYNC]],
    [[parse('s', 'select 2 from three'), ...run('s'), SYNC]],
    [[wire.close('S', 's'), SYNC, ...run('s'), SYNC], 'Z', 2],
    [[parse('s', 'select 3 from three'), SYNC, ...run('s'), SYNC], 'Z', 2],
  ],
  'a name that is taken, in a failed transaction': [
    'replica',
    [[parse('s', READ), ...run('s'), SYNC]],
    ...simple('begin', 'insert into nothing values (1)'),
    [[parse('s', 'rollback'), SYNC]],
    ...simple('rollback', 'execute s'),
    [[...run('s'), SYNC]],
  ],
  'the unnamed statement after a simple query': ['primary', [[parse('', READ), SYNC]], ...simple(READ), [[...run(''), SYNC]]],
  'SQL that names prepared statements': [
    'primary',
    [[parse('a', READ), ...run('a'), parse('b', READ), ...run('b'), parse('c', READ), ...run('c'), SYNC]],
    ...simple('deallocate a', 'deallocate a', 'select 1; deallocate b', 'execute c', 'select name from pg_prepared_statements'),
    [[query('deallocate all'), parse('c', 'select 4'), ...run('c'), SYNC, ...run('b'), SYNC], 'Z', 3],
  ],
  'such SQL that is described before it runs': [
    'primary',
    [[parse('a', READ), ...run('a'), SYNC]],
    ...simple('begin isolation level repeatable read'),
    [[parse('', 'execute a'), describeStatement(''), FLUSH], 'TnE'],
    [[...run(''), SYNC]],
  ],
  'views of the connection': [
    'replica',
    ...simple('prepare p as select', 'declare c cursor with hold for select', 'listen news'),
    ...simple('select name from pg_prepared_statements', 'select name from pg_cursors'),
    ...simple('select n from three, pg_listening_channels()', READ),
  ],
  'a pipeline in which a Parse is skipped': [
    'replica',
    [[parse('s', READ), ...run('s'), SYNC]],
    [[wire.execute(''), parse('s', 'commit'), ...run('s'), SYNC, ...run('s'), SYNC], 'Z', 2],
  ],
  'a pipeline in which a failed query ends the unnamed statement': [
    'primary',
    [[...extended(READ), SYNC, query('update nothing set n = 1'), wire.bind('', ''), SYNC], 'Z', 3],
  ],
  'a pipeline with an error': [
    'replica',
    [[...extended('select 1/0'), parse('s', READ), SYNC, ...run('s'), SYNC, ...extended(READ), SYNC], 'Z', 3],
  ],
  'a pipeline that reads its own write': [
    'replica',
    [[query('truncate loaded'), ...extended('insert into loaded values (7)'), SYNC, query('table loaded')], 'Z', 3],
  ],
  'a portal in a transaction': [
    'primary',
    ...simple('begin'),
    [[parse('', 'table three'), wire.bind('', ''), fetchRows('', 1), SYNC]],
    [[fetchRows('', 1), describePortal(), SYNC]],
  ],
  'the portal of a BEGIN': [
    'primary',
    [[...extended('begin'), SYNC]],
    [[describePortal(), SYNC]],
    [[fetchRows('', 0), SYNC]],
    ...simple('rollback', 'select 1'),
  ],
  'the portal of a SET TRANSACTION, behind a named one': [
    'primary',
    [[...extended('begin'), ...extended('set transaction read only'), SYNC]],
    [[parse('s', 'show transaction_read_only'), wire.bind('other', 's'), wire.execute('other'), SYNC]],
    [[describePortal(), SYNC]],
    ...simple('insert into three values (4)', 'rollback', 'select 1'),
  ],
  'reads with a row limit in a transaction': [
    'replica',
    ...simple('begin'),
    [[parse('s', NTH), describeStatement('s'), FLUSH], 'T'],
    [[...firstRow('s', '2'), SYNC]],
    [[...firstRow('s', '4'), SYNC]],
  ],
  'a portal that goes on behind its last row': [
    'primary',
    ...simple('begin'),
    [[parse('s', NTH), ...firstRow('s', '2'), SYNC]],
    [[wire.close('S', 's'), parse('', READ), SYNC]],
    [[wire.bind('other', ''), wire.execute('other'), SYNC]],
    [[describePortal(), fetchRows('', 1), ...run(''), SYNC]],
  ],
  'a portal that a later read has ended': [
    'replica',
    ...simple('begin'),
    [[parse('', NTH), ...firstRow('', '2'), SYNC]],
    ...simple(READ),
    [[fetchRows('', 1), SYNC]],
    ...simple('rollback'),
  ],
  'a portal with an error behind its row limit': [
    'primary',
    ...simple('begin'),
    [[parse('', 'select 1 / (2 - n) from three'), ...firstRow(''), SYNC]],
    [[fetchRows('', 1), SYNC]],
    ...simple('rollback'),
  ],
  'a portal with long rows': [
    'primary',
    ...simple('begin'),
    [[parse('', "select repeat('x', 300000), n from three"), ...firstRow(''), SYNC]],
    [[fetchRows('', 1), SYNC]],
  ],
  'BEGIN and a read with one Sync': [
    'replica',
    [[parse('b', 'BEGIN'), ...run('b'), parse('', READ), wire.bind('', ''), describePortal(), wire.execute(''), SYNC]],
    [[parse('c', 'COMMIT'), describeStatement('c'), ...run('c'), SYNC]],
    [[...run('b'), ...extended(READ), SYNC]],
  ],
  'a transaction that reads, writes and rolls back': [
    'replica',
    ...simple('begin', READ, 'insert into three values (4)', READ, 'rollback', 'commit', 'start transaction read only', READ),
  ],
  'errors in a transaction that has only read': [
    'replica',
    ...simple('begin', 'select 1/0', READ, 'commit', 'begin read only', READ, 'insert into three values (4)', 'end', 'begin'),
    [[parse('s', 'select nothing'), SYNC, query(READ)], 'Z', 2],
    ...simple('commit', READ),
  ],
  'an isolation level that comes too late': [
    'replica',
    ...simple('begin', READ, 'set transaction isolation level serializable', 'rollback'),
    ...simple('begin', 'show timezone', 'set transaction isolation level serializable', 'rollback', READ),
  ],
  'SET TRANSACTION right after BEGIN': [
    'replica',
    ...simple('set transaction read only', 'begin', 'set transaction "read" only', 'rollback'),
    ...simple('begin', 'set transaction read only', READ, 'insert into three values (4)', 'rollback'),
    ...simple('begin', 'set transaction read only', READ, 'set transaction read write', 'rollback'),
    ...simple('begin read only -- so far', 'set transaction read write', READ, 'insert into three values (4)', 'rollback'),
    ...simple('START TRANSACTION', 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED'),
    [[parse('s', 'SET TRANSACTION READ ONLY'), ...run('s'), SYNC]],
    ...simple(READ),
  ],
  'queries about the server': [
    'replica',
    ...simple('select pg_catalog.pg_is_in_recovery()', 'SHOW transaction_read_only', "select current_setting('in_hot_standby')"),
    ...simple('select inet_server_port()', 'select pg_postmaster_start_time()', 'select pg_last_wal_replay_lsn()', READ),
  ],
  'COPY in both directions': [
    'replica',
    ...simple('truncate loaded'),
    [[...extended('copy loaded from stdin'), SYNC], 'G'],
    [[copyData('1\n'), SYNC, copyData('2\n'), COPY_DONE, SYNC]],
    [[query('copy loaded from stdin'), copyData('3\n'), COPY_DONE]],
    [[...extended('copy loaded from stdin'), SYNC], 'G'],
    [[copyData('x\n')], 'E'],
    [[copyData('4\n'), COPY_DONE, SYNC]],
    ...simple('copy loaded to stdout'),
  ],
  'COPY to a file': ['primary', ...simple('copy loaded to stdout', "copy loaded to 'a relative path, which is refused'")],
  'a prepared statement right behind COPY': [
    'primary',
    [[parse('s', READ), ...run('s'), SYNC]],
    [[query('copy loaded from stdin'), COPY_DONE, ...run('s'), ...extended('truncate loaded'), SYNC], 'Z', 2],
  ],
  'notices and notifications': ['replica', ...simple('listen news', "do 'begin raise notice ''a''; end'", 'notify news', READ)],
  'long rows': [
    'replica',
    ...simple("select repeat('x', 300000 * n), n from three", "select repeat('y', 70), generate_series(1, 1000) from three"),
  ],
  'an error behind many rows': ['replica', ...simple('begin', 'select 1 / (9000 - n) from generate_series(1, 9000) n', 'commit')],
  'literals that were read in another time zone': [
    'primary',
    ...simple('begin isolation level repeatable read'),
    [[parse('s', "select extract(epoch from '2020-01-02'::timestamptz) from three"), SYNC]],
    ...simple('commit', "set timezone = 'Asia/Tokyo'"),
    [[...run('s'), SYNC]],
  ],
  'literals that a replica has read in another time zone': [
    'primary',
    [[parse('s', "select extract(epoch from '2020-01-02'::timestamptz) from three"), SYNC]],
    ...simple("set timezone = 'Asia/Tokyo'"),
    [[...run('s'), SYNC]],
  ],
  'literals of a statement that a replica has run first': [
    'primary',
    [[parse('s', "select '01/02/2020'::date - '2020-01-01' from three"), ...run('s'), SYNC]],
    ...simple("set datestyle = 'ISO, DMY'", 'begin isolation level repeatable read'),
    [[...run('s'), SYNC]],
  ],
  'literals that were read under a local setting': [
    'primary',
    ...simple('begin', 'set local array_nulls = off'),
    [[parse('s', "select ('{NULL}'::text[])[1] is null from three"), SYNC]],
    ...simple('commit'),
    [[...run('s'), SYNC]],
  ],
  'an error of a replica in a transaction with a savepoint': [
    'replica',
    ...simple('begin', 'savepoint s', 'set local statement_timeout = 200', 'select pg_sleep(600) from three', READ),
    ...simple('rollback to s', READ, 'commit', READ),
  ],
  'settings that are rolled back': [
    'replica',
    ...simple("set timezone = 'Asia/Tokyo'", 'begin', "set timezone = 'America/Lima'", 'rollback'),
    ...simple("select set_config('DateStyle', 'German', false)", "select '2020-01-02 00:00Z'::timestamptz from three"),
  ],
}

test.each(Object.entries(CONVERSATIONS))('the answers are those of the primary: %s', async (_, [server, ...turns]) => {
  const answersOf = async (client: RawClient) => {
    const lines: string[] = []
    for (const [messages, until, count] of turns) {
      client.send(...messages)
      lines.push(...(await client.until(until, count)))
    }
    return lines
  }
  const expected = await answersOf(await RawClient.open(cluster.url('primary')))
  // The primary also serves while the catalog is uncertain. The answers must be right each time.
  for (let last = ''; last !== server;) {
    const client = await connect()
    expect(await answersOf(client)).toEqual(expected)
    last = await client.last()
    client.socket.destroy()
  }
})

describe('the guarantee', () => {
  test('a read sees a write through another proxy, and with eventual it does not', async () => {
    const [writer, reader] = [await connect(), await RawClient.open(hasty.url)]
    const careless = await RawClient.open(hasty.url, { options: '-c tidemark.guarantee=eventual' })
    const count = 'select count(*) from notes'
    await expect.poll(() => reader.read(count)).toBe('0 from the replica')
    await cluster.pause('replica-1')
    onTestFinished(() => cluster.resume('replica-1'))
    await writer.value('insert into notes values (1)')
    expect(await reader.read(count)).toBe('1 from the primary')
    await expect.poll(() => careless.read(count)).toBe('0 from the replica')
    expect(await careless.read(`/* tidemark: primary */ ${count}`)).toBe('1 from the primary')
    await reader.value("set tidemark.guarantee = 'eventual'")
    await expect.poll(() => reader.read(count)).toBe('0 from the replica')
    expect(await reader.value('show tidemark.guarantee')).toBe('eventual')
    await reader.value('reset tidemark.guarantee')
    expect(await reader.value('show tidemark.guarantee')).toBe('latest')
    expect(await reader.read(count)).toBe('1 from the primary')
  })

  test('with the grant, a read waits only for the tables that it reads', async () => {
    await cluster.query('primary', tableLogGrantsFor(['postgres']))
    await cluster.caughtUp()
    const byTable = await openProxy({ ...PATIENT, nodes: cluster.urls, waitMs: 0 })
    onTestFinished(() => byTable.close())
    const client = await RawClient.open(byTable.url)
    const count = 'select count(*) from busy'
    onTestFinished(() => cluster.resume('replica-1'))
    // Until the proxy has learnt the tables' files, every write counts for all tables. The answers must be right each time.
    for (let rows = 1, last = ''; last !== '3 from the replica'; rows++) {
      await cluster.resume('replica-1')
      await cluster.caughtUp()
      await cluster.pause('replica-1')
      await cluster.query('primary', 'insert into busy values (1)')
      expect(await client.read(count)).toBe(`${rows} from the primary`)
      client.send(...extended(READ), ...extended(count), SYNC)
      expect((await client.until()).filter(line => line[0] === 'D')).toEqual(['D 3', `D ${rows}`])
      last = await client.read(READ)
    }
  })

  test.each([
    [[query("set tidemark.garantee = 'latest'")], '42704'],
    [[query("set tidemark.commit_wait = 'offf'")], '22023'],
    [[...extended("select set_config('tidemark.token', $1, false)", 'none'), SYNC], '22023'],
  ])('a wrong use of its settings is refused (%#)', async (messages, code) => {
    const client = await connect()
    expect(await client.query("set tidemark.commit_wait = 'off'")).toEqual(['C SET', 'Z I'])
    client.send(...messages)
    expect(await client.until()).toContain(`E ERROR ${code}`)
  })

  test('an unknown guarantee is refused', async () => {
    expect(await (await connect()).query("set tidemark.guarantee to 'soon'")).toEqual(['E ERROR 22023', 'Z I'])
    await expect(connect({ 'tidemark.guarantee': 'soon' })).rejects.toMatchObject({ code: '22023' })
  })
})

test("a client gets the notices of the primary's login, and not a replica's", async () => {
  // A login warns of a setting of its role that the server cannot apply.
  await cluster.query('primary', `alter role app set default_text_search_config = '${'x'.repeat(20_000)}'`)
  onTestFinished(async () => void (await cluster.query('primary', 'alter role app reset all')))
  await cluster.caughtUp()
  const direct = await RawClient.open(Object.assign(new URL(cluster.url('primary')), { username: 'app', password: 'app' }).href)
  const client = await connectAsApp()
  expect(client.server.notices.map(wire.readError)).toContainEqual(expect.objectContaining({ severity: 'WARNING' }))
  expect(client.server.notices).toEqual(direct.server.notices)
  expect((await client.query(READ)).map(line => line[0])).toEqual(['T', 'D', 'C', 'Z'])
  expect(await client.last()).toBe('replica')
})

describe('a transaction', () => {
  test.each([
    ['above READ COMMITTED', "set default_transaction_isolation = 'repeatable read'", READ],
    ['that raises its isolation level', '', 'set transaction isolation level repeatable read'],
    ['with a time limit', "set transaction_timeout = '1h'", READ],
    ['with a locking clause', '', 'select from three for share'],
    ['with a table lock', '', 'lock three in share mode'],
    ['with an advisory lock', '', 'select pg_advisory_xact_lock(1)'],
    ['with a volatile function', '', 'select travel()'],
  ])('%s stays on the primary', async (_, before, first) => {
    const client = await connect()
    for (const text of [before, 'begin', first]) await client.value(text)
    expect(await client.last()).toBe('primary')
    expect(await client.read(READ)).toBe('3 from the primary')
  })

  test.each(['select now()', 'table clock', 'show timezone', `/* tidemark: primary */ ${READ}`, 'savepoint one'])(
    'goes on reading from replicas after the primary has run: %s',
    async first => {
      const client = await connect()
      const servers = async () => {
        for (const text of ['rollback', 'begin', first]) await client.value(text)
        return { firstRanOn: await client.last(), nextRead: await client.read(READ) }
      }
      await expect.poll(servers).toEqual({ firstRanOn: 'primary', nextRead: '3 from the replica' })
    },
  )

  test.each([
    ['SET LOCAL', [query("set local role app; set local app.tenant = 'bob'")]],
    [
      'parameters',
      [...extended('select set_config($1, $2, true), set_config($3, $4, true)', 'role', 'app', 'app.tenant', 'bob'), SYNC],
    ],
    [
      'JSON',
      [
        ...extended(
          'select set_config(el->>0, el->>1, true) from json_array_elements($1::json) el',
          '[["role","app"],["app.tenant","bob"]]',
        ),
        SYNC,
      ],
    ],
    [
      'arrays',
      [
        ...extended(
          'select set_config(key, value, true) from unnest($1::text[], $2::text[]) as settings(key, value)',
          '{role,app.tenant}',
          '{app,bob}',
        ),
        SYNC,
      ],
    ],
  ])('takes its local settings along, made by %s, and they end with it', async (_, messages) => {
    const client = await connect()
    const inTransaction = async () => {
      await client.value('begin')
      client.send(...messages)
      await client.until()
      const read = await client.read(SECRETS)
      await client.value('commit')
      expect(read).toMatch(/^bob from/)
      expect(await client.value(SECRETS)).toBe('ann,bob')
      return read
    }
    await expect.poll(inTransaction).toBe('bob from the replica')
  })

  test('follows a local setting back to a savepoint', async () => {
    const client = await connectAsApp()
    for (const text of ['begin', "set local app.tenant = 'ann'", 'savepoint s', "set local app.tenant = 'bob'"])
      await client.value(text)
    expect(await client.value(SECRETS)).toBe('bob')
    await client.value('rollback to s')
    expect(await client.value(SECRETS)).toBe('ann')
  })

  test.each(['begin', 'begin read only'])('has a now() that is earlier than every row that its reads missed: %s', async begin => {
    const client = await connect()
    await expect.poll(() => client.read('select count(*) from changes')).toContain('replica')
    await client.value(begin)
    expect(await client.read('select count(*) from changes')).toContain('replica')
    const [missed] = await cluster.query('primary', 'insert into changes values (now()) returning at::text')
    expect(await client.value(`select now() < '${missed!.at}'`)).toBe('t')
  })

  test.each([
    ['latest', 'begin', 'idle in transaction'],
    ['eventual', 'begin', 'idle in transaction'],
    ['eventual', 'begin read only', 'idle'],
  ])('with %s, "%s" and a replica read leave the primary %s, without a snapshot', async (guarantee, begin, state) => {
    const client = await connect({ 'tidemark.guarantee': guarantee })
    const activity = () =>
      cluster.query('primary', 'select state, backend_xmin from pg_stat_activity where pid = $1', [client.server.processId])
    await expect.poll(() => client.read(READ)).toBe('3 from the replica')
    await client.value(begin)
    expect(await client.read(READ)).toBe('3 from the replica')
    await expect.poll(activity).toEqual([{ state, backend_xmin: null }])
    expect(await client.query('commit')).toEqual(['C COMMIT', 'Z I'])
    await expect.poll(activity).toEqual([{ state: 'idle', backend_xmin: null }])
  })

  test('begins on the primary if BEGIN is not deferred', async () => {
    const client = await RawClient.open(hasty.url, { 'tidemark.guarantee': 'eventual' })
    await client.value('begin read only')
    expect(await client.read(READ)).toBe('3 from the primary')
  })
})

/** The first answer of a replica, right or wrong. */
async function valueOnReplica(client: RawClient, text: string): Promise<string | undefined> {
  let value: string | undefined
  const server = async () => {
    value = await client.value(text)
    return client.last()
  }
  await expect.poll(server).toBe('replica')
  return value
}

describe("a client's state", () => {
  test('its tenant and its role follow it to the replica', async () => {
    const client = await connect()
    await client.value("set role app; set app.tenant = 'ann'")
    expect(await valueOnReplica(client, SECRETS)).toBe('ann')
    await client.value("select set_config('app.tenant', 'bob', false)")
    expect(await client.value(SECRETS)).toBe('bob')
    await expect.poll(() => client.read(SECRETS)).toBe('bob from the replica')
    await client.value('discard all')
    expect(await client.value(SECRETS)).toBe('ann,bob')
  })

  test.each([
    ['a function', [query("select become('bob')")]],
    ['a trigger', [query("insert into visits values ('bob')")]],
    ['a DO block', [query("do 'begin perform become(''bob''); end'")]],
    ['a name in a parameter', [...extended("select set_config($1, 'bob', false)", 'app.tenant'), SYNC]],
    ['a statement behind a string that ends late', [query("select E'a'\n'\\''; select become('bob'); --'")]],
  ])('a tenant that %s sets is not lost', async (_, messages) => {
    const client = await connectAsApp()
    await expect.poll(() => client.read(SECRETS)).toBe(' from the replica')
    client.send(...messages)
    await client.until()
    expect(await client.value(SECRETS)).toBe('bob')
    expect(await valueOnReplica(client, SECRETS)).toBe('bob')
    await client.value('SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL;')
    await expect.poll(() => client.read(SECRETS)).toBe(' from the replica')
  })

  test('a built-in setting that a function makes is copied', async () => {
    const client = await connectAsApp()
    await client.value(READ)
    await client.value('select travel()')
    expect(await client.value("select '2020-01-02 00:00Z'::timestamptz from three")).toBe('2020-01-02 09:00:00+09')
  })

  test('its temporary table hides the other one, until it is dropped', async () => {
    const client = await connect()
    await client.value('create temporary table three (n int)')
    expect(await client.read(READ)).toBe('0 from the primary')
    await client.value('drop table pg_temp.three')
    await expect.poll(() => client.read(READ)).toBe('3 from the replica')
  })

  test('its prepared statement is refused when a migration has changed the columns', async () => {
    const client = await connect()
    await client.value('begin isolation level repeatable read')
    client.send(parse('s', 'table growing'), describeStatement('s'), SYNC)
    await client.until()
    await client.value('commit')
    await cluster.query('primary', 'alter table growing add b int')
    client.send(...run('s'), SYNC)
    expect(await client.until()).toEqual(['E ERROR 0A000', 'Z I'])
  })
})

test('each database is classified by its own catalog', async () => {
  await cluster.query('primary', 'create database other')
  const client = await RawClient.open(Object.assign(new URL(proxy.url), { pathname: '/other' }).href)
  await client.value("create view three as select set_config('app.n', '1', false); create table four as select 4")
  await expect.poll(() => client.read('table four')).toBe('4 from the replica')
  expect(await client.read('table three')).toBe('1 from the primary')
})

test('a cancel request reaches the replica, and the read is not repeated', async () => {
  const client = await connect()
  const sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
  await client.value('begin')
  client.send(query('select pg_sleep(600) from three'))
  await expect.poll(() => cluster.query('replica-1', sleeping)).toHaveLength(1)
  await client.server.cancel()
  expect((await client.until()).slice(-2)).toEqual(['E ERROR 57014', 'Z E'])
  expect(await client.query('commit')).toEqual(['C ROLLBACK', 'Z I'])
})

test.each(['', 'begin'])('a session that an operator ends is ended for the client, after "%s" and a read', async first => {
  const client = await connect()
  for (const text of [first, READ]) await client.value(text)
  await cluster.query('primary', 'select pg_terminate_backend($1)', [client.server.processId])
  expect(await client.until()).toEqual(['E FATAL 57P01', 'closed'])
})

test.each(['commit', 'rollback'])('%s does not succeed in a session that an operator has ended a moment ago', async end => {
  const client = await connect()
  const { processId } = client.server
  // After a read, the primary would have the transaction, and would answer itself.
  await client.value('begin')
  // The process has its signal, but cannot tell anybody yet.
  process.kill(processId, 'SIGSTOP')
  try {
    await cluster.query('primary', 'select pg_terminate_backend($1)', [processId])
    client.send(query(end))
    await client.until('C')
  } finally {
    process.kill(processId, 'SIGCONT')
  }
  expect(await client.until()).toEqual(['E FATAL 57P01', 'closed'])
})

test('where the primary must answer SHOW tidemark.last, it names itself, also after RESET ALL', async () => {
  const client = await connect()
  for (const text of ['reset all', 'begin', 'insert into notes values (0)']) await client.value(text)
  client.send(...extended(READ), FLUSH, ...extended('show tidemark.last'), SYNC)
  expect(await client.until()).toContain('D primary')
})
