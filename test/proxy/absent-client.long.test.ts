/** While replicas serve a client, the primary neither prepares its reads nor takes it for idle. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { close, FLUSH, parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { describeStatement, extended, RawClient, run } from './raw-client.ts'

const NTH = 'select n as nth from three where n = $1'
const READ = 'select count(*) from three'

let cluster: Cluster
let relay: TcpProxy
let proxy: RunningProxy
/** What the proxy has sent to the primary. */
let sent: Buffer[] = []
const countSent = (text: string) => sent.filter(chunk => chunk.includes(text)).length

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off', TimeZone: 'UTC' } })
  await cluster.query('primary', 'create table three as select generate_series(1, 3) as n; create table notes (n int)')
  relay = await tcpProxy(portOf(cluster.url('primary')))
  relay.onRequest = chunk => void sent.push(chunk)
  const nodes = [withPort(cluster.url('primary'), relay.port), cluster.url('replica-1')]
  const patient = { waitMs: 3_600_000, pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, waitForCatalog: true }
  proxy = await openProxy({ nodes, port: 0, logger: { warn() {} }, ...patient })
})
afterAll(async () => {
  await proxy?.close()
  await relay?.close()
  await cluster?.close()
})

const connect = (parameters?: Record<string, string>) => RawClient.open(proxy.url, parameters)

type Trips = readonly (readonly Buffer[])[]

async function answersOf(client: RawClient, trips: Trips): Promise<string[]> {
  const lines: string[] = []
  for (const messages of trips) {
    client.send(...messages)
    lines.push(...(await client.until(messages.at(-1) === FLUSH ? 'TE' : 'Z')))
  }
  return lines
}

/** A client whose statement only the replica has. The primary prepares it while the catalog is uncertain. */
async function preparedAway(name: string, text: string): Promise<RawClient> {
  const client = await connect()
  const parsesOnPrimary = async () => {
    sent = []
    await answersOf(client, [
      [close('S', name), SYNC],
      [parse(name, text), SYNC],
    ])
    return countSent(text)
  }
  await expect.poll(parsesOnPrimary).toBe(0)
  return client
}

describe.each<[string, Trips]>([
  ['PDO', [[parse('nth', NTH), SYNC], [...run('nth', '2'), SYNC], [query('DEALLOCATE nth')]]],
  [
    'lib/pq',
    [
      [parse('', NTH), describeStatement(''), SYNC],
      [...run('', '2'), SYNC],
    ],
  ],
  [
    'postgres.js',
    [
      [parse('', NTH), describeStatement(''), FLUSH],
      [...run('', '2'), SYNC],
    ],
  ],
  [
    'libpq',
    [
      [parse('nth', NTH), SYNC],
      [describeStatement('nth'), SYNC],
      [...run('nth', '2'), SYNC],
      [close('S', 'nth'), SYNC],
    ],
  ],
])('the primary sees nothing of a read that is prepared as by %s', (_, read) => {
  test.each([
    ['alone', [...read, ...read]],
    ['in a transaction', [[query('begin')], ...read, ...read, [query('commit')]]],
  ])('%s', async (_, trips) => {
    const expected = await answersOf(await RawClient.open(cluster.url('primary')), trips)
    const client = await connect()
    // The primary also serves while the catalog is uncertain. The answers must be right each time.
    do {
      sent = []
      const { total } = proxy.db.stats().reads
      expect(await answersOf(client, trips)).toEqual(expected)
      expect(proxy.db.stats().reads.total - total).toBe(2)
    } while (countSent('nth\0') + countSent(NTH) > 0)
  })
})

describe('a statement that only a replica has', () => {
  const ITEMS = 'select * from items where n = $1'
  const freshItems = () => cluster.query('primary', 'drop table if exists items; create table items as select 1 as n')
  const bind = (name: string) => [...run(name, '1'), SYNC]
  const write = extended('insert into notes values (1)')
  const again = [parse('s', READ), SYNC]
  const pin = [query('begin isolation level repeatable read')]
  const begun = [[query('begin')], [query(READ)]]
  const LOSE = "select pg_terminate_backend(pid) from pg_stat_activity where query like 'select * from items%'"

  test.each<[string, string, string, Trips]>([
    ['is run by EXECUTE', 's', '', [[parse('', 'execute s(1)'), describeStatement(''), SYNC], [query('execute s(1)')]]],
    ['is listed', 's', '', [[query('select name, parameter_types from pg_prepared_statements')]]],
    ['has taken its name', 's', '', [[parse('s', READ), SYNC], [query('prepare s as select')], bind('s')]],
    ['ends with DISCARD ALL', 's', '', [[query('discard all')], bind('s'), [query('deallocate s')]]],
    ['is refused with other columns', 's', 'alter table items add m int', [bind('s'), bind('s'), [query('deallocate s')]]],
    ['is refused with other columns, without a name', '', 'alter table items add m int', [bind(''), bind('')]],
    ['fails its whole request', 's', 'alter table items add m int', [[...write, ...bind('s')], [query('table notes')]]],
    ['fails its transaction', 's', 'alter table items add m int', [pin, bind('s'), bind('s'), [query('commit')]]],
    ['fails alone without its table', 's', 'drop table items', [[query('select 1')], bind('s'), pin, [query('deallocate s')]]],
    ['is run by EXECUTE after a replica read', 's', '', [...begun, [query('execute s(1)')], [query('commit')]]],
    ['spares a transaction that has read', 's', 'drop table items', [...begun, [...write, SYNC], [query('rollback')]]],
    ['keeps its name without its table', 's', 'drop table items', [again, bind('s'), again, pin, again, [query('rollback')]]],
    ['lets a broken Parse of its name fail first', 's', 'drop table items', [[parse('s', 'table missing'), SYNC], bind('s')]],
    ['outlives its connection there', 's', LOSE, [bind('s'), pin, bind('s')]],
  ])('%s', async (_, name, change, trips) => {
    await freshItems()
    const direct = await RawClient.open(cluster.url('primary'))
    await answersOf(direct, [[parse(name, ITEMS), SYNC]])
    const client = await preparedAway(name, ITEMS)
    await cluster.query(change === LOSE ? 'replica-1' : 'primary', change || 'select')
    expect(await answersOf(client, trips)).toEqual(await answersOf(direct, trips))
  })

  test.each<[string, Trips]>([
    ['by the protocol', [bind('s')]],
    ['by SQL', [[query('execute s(1)')]]],
  ])('still runs after a Parse of its name during a migration: %s', async (_, trips) => {
    await freshItems()
    const client = await preparedAway('s', ITEMS)
    await cluster.query('primary', 'alter table items rename to hidden')
    expect(await answersOf(client, [again])).toEqual(['E ERROR 42P05', 'Z I'])

    await cluster.query('primary', 'alter table hidden rename to items')
    expect(await answersOf(client, trips)).toContain('D 1')
  })

  test('fails in a transaction that has written, if SQL runs it after a Parse of its name', async () => {
    await freshItems()
    const client = await preparedAway('s', ITEMS)
    await cluster.query('primary', 'drop table items')
    await answersOf(client, [pin, [...write, SYNC], [query('savepoint a')], again, [query('rollback to a')]])
    expect(await client.query('execute s')).toEqual(['E ERROR 26000', 'Z E'])
  })

  test('keeps the types of its parameters on the primary', async () => {
    await freshItems()
    const client = await preparedAway('s', 'select from items where n = $1')
    await cluster.query('primary', 'alter table items alter n type double precision')
    expect(await answersOf(client, [pin, [...run('s', '1.5'), SYNC]])).toContain('E ERROR 22P02')
  })

  test('keeps its literals after a reload', async () => {
    const client = await preparedAway('s', "select extract(epoch from '1970-01-01'::timestamptz)::int from three")
    const reload = async (text: string, zone: string) => {
      for (const each of [text, 'select pg_reload_conf()']) await cluster.query('primary', each)
      await expect.poll(async () => (await connect()).value('show timezone')).toBe(zone)
    }
    onTestFinished(() => reload('alter system reset timezone', 'UTC'))
    await reload("alter system set timezone = 'Asia/Tokyo'", 'Asia/Tokyo')
    expect(await answersOf(client, [pin, [...run('s'), SYNC]])).toContain('D 0')
    expect(await client.value("select current_setting('timezone'), current_setting('lock_timeout')")).toBe('Asia/Tokyo|0')
  })

  test('holds up no other statement while a migration locks its table', async () => {
    await freshItems()
    const client = await preparedAway('s', ITEMS)
    const migration = await RawClient.open(cluster.url('primary'))
    await migration.value('begin; lock items')
    expect(await answersOf(client, [pin])).toEqual(['C BEGIN', 'Z T'])
    await migration.value('commit')
    expect(await answersOf(client, [bind('s')])).toContain('D 1')
  })

  test.each<[string, Trips]>([
    ['in a transaction', [pin, [...run('s'), SYNC]]],
    ['by SQL', [[query('execute s')]]],
  ])('keeps its literals if its table was locked during a SET: %s', async (_, trips) => {
    const client = await preparedAway('s', "select extract(epoch from '1970-01-01'::timestamptz)::int from three")
    const migration = await RawClient.open(cluster.url('primary'))
    await migration.value('begin; lock three')
    await client.value("set timezone = 'Asia/Tokyo'")
    await migration.value('commit')
    expect(await answersOf(client, trips)).toContain('D 0')
    expect(await client.value("select current_setting('timezone')")).toBe('Asia/Tokyo')
  })
})

test('a replica that lacks a migration describes nothing', async () => {
  await cluster.query('primary', 'create table growing (old int)')
  const hasty = await openProxy({
    nodes: cluster.urls,
    port: 0,
    waitMs: 0,
    waitForCatalog: true,
    pollTimeoutMs: 60_000,
    connectTimeoutMs: 60_000,
  })
  onTestFinished(() => hasty.close())
  const client = await RawClient.open(hasty.url)
  await expect.poll(() => client.read('table growing')).toContain('replica')
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  await cluster.query('primary', 'alter table growing add added int')
  expect((await answersOf(client, [[parse('s', 'table growing'), describeStatement('s'), SYNC]])).join()).toContain('added')
})

test.each(['select 1', 'savepoint a; release a', "set local work_mem = '5MB'"])(
  'a transaction that has read stays read-only, after: %s',
  async first => {
    const client = await connect()
    for (const text of ['begin read only', first, READ]) await client.value(text)
    expect(await client.query('set transaction read write')).toEqual(['E ERROR 25001', 'Z E'])
  },
)

test('idle time-outs spare a busy client, and end an idle one', async () => {
  const live = async (setting: string, first: readonly string[], reads: number) => {
    const client = await connect()
    const text = `select pg_sleep(${6 / reads}) from three limit 1`
    await expect.poll(() => client.read('select pg_sleep(0) from three limit 1')).toContain('replica')
    for (const each of [`listen news; set ${setting} = '5s'`, ...first, ...Array(reads).fill(text)]) await client.value(each)
    return client.until()
  }
  const ends = await Promise.all([
    live('idle_in_transaction_session_timeout', ['begin', 'savepoint a'], 1),
    live('idle_in_transaction_session_timeout', ['begin', 'savepoint a'], 60),
    live('idle_session_timeout', [], 60),
  ])
  expect(ends).toEqual(['25P03', '25P03', '57P05'].map(code => [`E FATAL ${code}`, 'closed']))
})

test('a balancer before the primary sees traffic while a replica runs a read', async () => {
  const client = await connect()
  await expect.poll(() => client.read('select pg_sleep(0) from three')).toContain('replica')
  client.send(query('select pg_sleep(600) from three'))
  await expect.poll(() => cluster.query('replica-1', "select from pg_stat_activity where wait_event = 'PgSleep'")).toHaveLength(1)
  const heardAt = () =>
    cluster.query('primary', 'select state_change::text from pg_stat_activity where pid = $1', [client.server.processId])
  const before = await heardAt()
  await expect.poll(heardAt).not.toEqual(before)
  await client.server.cancel()
  expect((await client.until()).slice(1)).toEqual(['E ERROR 57014', 'Z I'])
})

describe('an empty query', () => {
  const PING = '-- ping'
  const reachesPrimary = async (client: RawClient, text = PING) => {
    sent = []
    await client.query(text)
    return countSent(text) > 0
  }

  test.each<[string, Trips]>([
    ['alone', ['', ';', ' ; ;', PING].map(text => [query(text)])],
    ['before an unnamed statement is used', [[parse('', READ), SYNC], [query(PING)], [...run(''), SYNC]]],
    ['in a transaction that has only read', ['begin', READ, PING, 'commit'].map(text => [query(text)])],
  ])('is answered by the proxy as by a server: %s', async (_, trips) => {
    const expected = await answersOf(await RawClient.open(cluster.url('primary')), trips)
    const client = await connect()
    do {
      sent = []
      expect(await answersOf(client, trips)).toEqual(expected)
    } while (countSent(PING) > 0)
  })

  test('reaches the primary now and then', async () => {
    const client = await connect()
    await expect.poll(() => reachesPrimary(client)).toBe(false)
    await expect.poll(() => reachesPrimary(client)).toBe(true)
  })

  test.each([
    ['select pg_advisory_lock(7)', PING],
    ['begin; lock notes', PING],
    ['select 1', '/* tidemark: primary */'],
  ])('reaches the primary after "%s" as "%s"', async (first, ping) => {
    const client = await connect()
    await client.value(first)
    expect(await reachesPrimary(client, ping)).toBe(true)
  })
})

describe('settings that a client makes for each page', () => {
  const SHOWN = "select current_setting('app.tenant', true) from three"
  const page = async (client: RawClient, ...texts: string[]) => {
    for (const text of ['discard all', "set app.tenant = 'nobody'", ...texts]) await client.query(text)
    return client.value(SHOWN)
  }

  test('are queried once', async () => {
    const client = await connect()
    do {
      sent = []
      for (const tenant of ['ann', 'bob']) expect(await page(client, `set app.tenant = '${tenant}'`)).toBe(tenant)
    } while (countSent('pg_my_temp_schema') + countSent(SHOWN) > 0)
  })

  test("are queried once after asyncpg's reset", async () => {
    const client = await connect()
    const sentForPage = async () => {
      sent = []
      await client.value('SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL;')
      await client.value(SHOWN)
      return countSent('pg_my_temp_schema') + countSent(SHOWN)
    }
    await expect.poll(sentForPage).toBe(0)
  })

  test.each([
    ['an expression', ["select set_config('app.tenant', case n when 1 then 'ann' else 'nobody' end, false) from switch"]],
    ['an error', ["set app.tenant = 'ann'; select 1 / n from switch"]],
    ['a transaction', ['begin', "set app.tenant = 'ann'", 'select 1 / n from switch', 'commit']],
  ])('are queried again if %s decides them', async (_, texts) => {
    await cluster.query('primary', 'create table if not exists switch as select 1 as n; update switch set n = 1')
    const client = await connect()
    await client.value('table switch')
    for (let pages = 0; pages < 4; pages++) expect(await page(client, ...texts)).toBe('ann')
    await cluster.query('primary', 'update switch set n = 0')
    expect(await page(client, ...texts)).toBe('nobody')
  })
})
