/** What clients of the proxy notice when servers fail. The tests share one cluster, and the last ones replace its primary. */
import { connect } from 'node:net'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { Conversation } from '../../src/proxy/login/conversation.ts'
import type { ProxyOptions } from '../../src/proxy/open-proxy.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { cancelRequest, parse, query, readError, SYNC, startupMessage } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { keepFlushing } from './flushing.ts'
import { RawClient, run } from './raw-client.ts'

const READ = 'select count(*) from three'
const EVENTUAL = { 'tidemark.guarantee': 'eventual' }
const SLEEPING = "select from pg_stat_activity where wait_event = 'PgSleep'"
/** The first replica sleeps; the primary answers at once. */
const sleepy = (rows: number) =>
  `select repeat('x', 99), pg_sleep(600 * (n = ${rows} and inet_server_port() = ${replicaPort})::int)
  from generate_series(1, ${rows}) n where exists (table three)`

let cluster: Cluster
let replicaPort: unknown

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2, links: true })
  await cluster.query('primary', 'CREATE TABLE three AS SELECT generate_series(1, 3) AS n; CREATE TABLE notes (n int)')
  await cluster.caughtUp()
  replicaPort = (await cluster.query('replica-1', 'SHOW port'))[0]!.port
})
afterAll(() => cluster?.close())

async function proxyOf(nodes: readonly string[], options: Partial<ProxyOptions> = {}) {
  const limits = { pollTimeoutMs: 30_000, connectTimeoutMs: 60_000 }
  const urls = nodes.map(node => cluster.url(node))
  const proxy = await openProxy({ nodes: urls, port: 0, waitForCatalog: true, logger: { warn() {} }, ...limits, ...options })
  onTestFinished(() => proxy.close())
  return proxy
}

async function onReplica(url: string): Promise<RawClient> {
  const client = await RawClient.open(url, EVENTUAL)
  await expect.poll(() => client.read(READ)).toBe('3 from the replica')
  return client
}

async function endSleep(): Promise<void> {
  await cluster.query('replica-1', SLEEPING.replace('select', 'select pg_terminate_backend(pid)'))
  await expect.poll(() => cluster.query('replica-1', SLEEPING)).toEqual([])
}

test('a replica that dies is noticed only by a client that has got rows', async () => {
  const { url, failures } = await proxyOf(['primary', 'replica-1'])
  const [early, late, idle] = [await onReplica(url), await onReplica(url), await onReplica(url)]
  early.send(query(sleepy(200)))
  late.send(query(sleepy(5_000)))
  await late.until('D')
  await expect.poll(() => cluster.query('replica-1', SLEEPING)).toHaveLength(2)
  await cluster.kill('replica-1')
  onTestFinished(() => cluster.start('replica-1'))
  const lines = await early.until()
  expect(lines).toHaveLength(203)
  expect(lines.slice(-2)).toEqual(['C SELECT 200', 'Z I'])
  expect((await late.until()).slice(-2)).toEqual(['E ERROR 40001', 'Z I'])
  expect([...failures]).toEqual([['40001', 1]])
  for (const client of [early, late, idle]) expect(await client.read(READ)).toBe('3 from the primary')
})

test('a read leaves a replica that has fallen silent', async () => {
  const { url } = await proxyOf(['primary', 'replica-1'], { pollTimeoutMs: 2_000 })
  const client = await onReplica(url)
  await cluster.halfOpen('replica-1')
  onTestFinished(() => cluster.heal('replica-1'))
  expect(await client.read(READ)).toBe('3 from the primary')
})

test("a new connection is checked: the replica's address may lead to a server that is behind", async () => {
  const relay = await relayTo('replica-1')
  const stopFlushing = await keepFlushing(cluster.url('primary'))
  await cluster.caughtUp()
  await cluster.pause('replica-2')
  onTestFinished(() => cluster.resume('replica-2'))
  await cluster.query('primary', 'INSERT INTO notes VALUES (1)')
  const { url } = await proxyOf([], { nodes: [cluster.url('primary'), relay.url], waitMs: 1_000 })
  const [first, second] = [await RawClient.open(url), await RawClient.open(url)]
  await expect.poll(() => first.read('table notes')).toBe('1 from the replica')
  // The monitor keeps its connection to the first server.
  relay.target = portOf(cluster.url('replica-2'))
  expect(await second.read('table notes')).toBe('1 from the primary')
  await stopFlushing()
})

/** An address whose new connections can be held up, or sent to another server. */
async function relayTo(node: string) {
  const relay = await tcpProxy(portOf(cluster.url(node)))
  onTestFinished(() => relay.close())
  return Object.assign(relay, { url: withPort(cluster.url(node), relay.port) })
}

test('clients that do not read hold up their own servers, and nobody else', async () => {
  const { url } = await proxyOf(['primary', 'replica-1'])
  const endless = "select repeat('x', 1000), generate_series(1, 100000000), exists (table three)"
  const blocked = "select from pg_stat_activity where wait_event = 'ClientWrite' and backend_type = 'client backend'"
  const [one, other] = [await onReplica(url), await RawClient.open(url)]
  one.send(query(endless))
  await other.value('create sequence made')
  other.send(query(`${endless}, nextval('made')`))
  for (const node of ['primary', 'replica-1']) await expect.poll(() => cluster.query(node, blocked)).toHaveLength(1)
  const third = await onReplica(url)
  const made = () => third.value('select last_value from made')
  // The primary makes no more rows, though the proxy is at work for another client.
  const standsStill = async () => {
    const before = await made()
    for (let round = 0; round < 50; round++) if ((await made()) !== before) return false
    return true
  }
  await expect.poll(standsStill).toBe(true)
  expect(await one.until('D', 20_000)).toHaveLength(20_001)
  for (const client of [one, other]) client.socket.destroy()
  for (const node of ['primary', 'replica-1']) await expect.poll(() => cluster.query(node, blocked)).toEqual([])
})

test('a read that the replica itself cancels, as at a time-out, is not repeated', async () => {
  const client = await onReplica((await proxyOf(['primary', 'replica-1'])).url)
  client.send(query(sleepy(1)))
  await expect.poll(() => cluster.query('replica-1', SLEEPING)).toHaveLength(1)
  await cluster.query('replica-1', SLEEPING.replace('select', 'select pg_cancel_backend(pid)'))
  expect((await client.until()).slice(-2)).toEqual(['E ERROR 57014', 'Z I'])
})

test('a cancel request ends a read that waits for its replica, and no later one', async () => {
  const proxy = await proxyOf(['primary', 'replica-1'], { waitMs: 3_600_000, pollTimeoutMs: 600_000 })
  onTestFinished(await keepFlushing(cluster.url('primary')))
  const client = await RawClient.open(proxy.url)
  await expect.poll(() => client.read(READ)).toBe('3 from the replica')
  await cluster.freeze('replica-1')
  onTestFinished(() => cluster.thaw('replica-1'))
  await client.value('update three set n = n')
  client.send(query(READ))
  await expect.poll(() => proxy.db.waiting).toBe(1)
  await client.server.cancel()
  expect(await client.until()).toEqual(['E ERROR 57014', 'Z I'])
  expect(proxy.db.waiting).toBe(0)
  await cluster.thaw('replica-1')
  expect(await client.value(READ)).toBe('3')
  await client.server.cancel()
  expect(await client.value(READ)).toBe('3')
})

test("a cancel request is over only when the server has it, so it cannot hit the client's next statement", async () => {
  const relay = await relayTo('primary')
  const client = await RawClient.open((await proxyOf([], { nodes: [relay.url] })).url)
  client.send(query('select pg_sleep(600)'))
  await expect.poll(() => cluster.query('primary', SLEEPING)).toHaveLength(1)
  let arrived = 0
  relay.onRequest = chunk => (arrived += Number(chunk.includes(cancelRequest(Buffer.alloc(8)).subarray(0, 8))))
  relay.acceptAfterMs = 100
  await client.server.cancel()
  expect(arrived).toBe(1)
  expect((await client.until()).slice(-2)).toEqual(['E ERROR 57014', 'Z I'])
})

test('a proxy that stops lets transactions and reads end', async () => {
  const proxy = await proxyOf(['primary', 'replica-1'])
  const [idle, writing, reading] = [await onReplica(proxy.url), await onReplica(proxy.url), await onReplica(proxy.url)]
  await writing.value('begin')
  reading.send(query(sleepy(1)))
  await expect.poll(() => cluster.query('replica-1', SLEEPING)).toHaveLength(1)
  const arriving = new Conversation(connect(proxy.port, proxy.host), new AbortController().signal)
  arriving.send(startupMessage([['user', 'postgres']]))
  await arriving.next()
  const closed = proxy.close({ drainMs: 600_000 })
  expect(readError(await arriving.next()).code).toBe('57P03')
  arriving.socket.destroy()
  expect(await idle.until()).toEqual(['E FATAL 57P01', 'closed'])
  await writing.value('insert into notes values (2)')
  expect(await writing.query('commit')).toEqual(['C COMMIT', 'Z I'])
  expect(await writing.until()).toEqual(['closed'])
  await endSleep()
  expect((await reading.until('Z', 2)).slice(-3)).toEqual(['C SELECT 1', 'Z I', 'closed'])
  await closed
})

test('a write whose answer is lost is not sent again', async () => {
  const client = await RawClient.open((await proxyOf(['primary', 'replica-1'])).url)
  client.send(query('insert into notes values (3); commit; select pg_sleep(600)'))
  await expect.poll(() => cluster.query('primary', SLEEPING)).toHaveLength(1)
  await cluster.cut('primary')
  await cluster.heal('primary')
  expect((await client.until()).slice(-2)).toEqual(['E FATAL 08006', 'closed'])
  expect(await cluster.query('primary', 'select from notes where n = 3')).toHaveLength(1)
})

test.each([
  ['shuts down', 'stop', 'replica-1', {}],
  ['freezes', 'freeze', 'replica-2', { pollTimeoutMs: 2_000 }],
] as const)('when the primary %s, only idle clients without state go on', async (_, fault, successor, options) => {
  const old = cluster.primary
  const { url } = await proxyOf([old, successor], options)
  const after = async (...texts: string[]) => {
    const client = await RawClient.open(url, EVENTUAL)
    for (const text of texts) await client.value(text)
    return client
  }
  const plain = await after('insert into notes values (4)', "set app.tenant = 'ann'")
  await expect.poll(() => plain.read(READ)).toBe('3 from the replica')
  plain.send(parse('s', "insert into notes values (5) returning current_setting('app.tenant')"), SYNC)
  await plain.until()
  const others = await Promise.all(
    [['begin', READ], ['begin', 'insert into notes values (6)'], ['listen news'], ['select pg_advisory_lock(1)', READ]]
      .concat([['create temporary table own ()', READ], ["set app.tenant = 'bob'"]])
      .map(texts => after(...texts)),
  )
  await cluster.caughtUp()
  await cluster[fault](old)
  await cluster.promote(successor)
  for (const client of others) expect(await client.until()).toEqual([expect.stringMatching(/^E FATAL (57P01|08006)/), 'closed'])
  plain.send(...run('s'), SYNC)
  expect((await plain.until()).slice(-4)).toEqual(['2', 'D ann', 'C INSERT 0 1', 'Z I'])
  await cluster.kill(old)
})
