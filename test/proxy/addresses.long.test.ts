/** Addresses as providers give them: one for several replicas, and a gateway that chooses by the user's name. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf } from '../support/database.ts'
import { type HaProxy, haproxyMissing, startBalancer } from '../support/haproxy.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { changed, clientOf, NOTES, portThatShows, proxyOf, servedBy, untilOnReplica } from './fixtures.ts'

let cluster: Cluster
const port = (node: string) => portOf(cluster.url(node))
const urlAt = (at: number, username = 'app') => changed(cluster.url('primary'), { port: at, username, password: 'pw' })
/** `ann` has no privilege beyond the table. */
const users = new Map([['ann', 'pw']])

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', `create role app login password 'pw'; create role ann login password 'pw'; ${NOTES}`)
  await cluster.query('primary', grantsFor(['app']))
  await cluster.caughtUp()
})

afterAll(() => cluster?.close())

describe.skipIf(haproxyMissing)('behind HAProxy', () => {
  let balancer: HaProxy
  beforeAll(async () => {
    balancer = await startBalancer([port('replica-1'), port('replica-2')])
  })
  afterAll(() => balancer?.close())

  async function readersOf(count: number, pollTimeoutMs = 20_000) {
    const proxy = await proxyOf({
      nodes: [urlAt(port('primary'))],
      balanced: [urlAt(balancer.port)],
      users,
      pollTimeoutMs,
      waitMs: 500,
    })
    const clients = await Promise.all(Array.from({ length: count }, () => clientOf(urlAt(proxy.port, 'ann'))))
    for (const client of clients) await untilOnReplica(client)
    return { proxy, clients }
  }

  test('with one replica a minute behind, no write is missed, and the clients move to the other', async () => {
    const { proxy, clients } = await readersOf(6)
    const writer = await clientOf(urlAt(port('primary')))
    const round = async () => {
      const shown = []
      for (const reader of clients) shown.push(await portThatShows(writer, reader))
      return shown
    }
    await expect.poll(async () => new Set(await round())).toEqual(new Set([port('replica-1'), port('replica-2')]))
    await cluster.lag('replica-2', 60_000)
    onTestFinished(() => cluster.lag('replica-2', 0).then(() => cluster.caughtUp()))
    expect(await portThatShows(writer, await clientOf(urlAt(port('replica-2'))))).toBe('missed')

    const ports: unknown[] = []
    const isAllOnFirst = async () => {
      ports.push(...(await round()))
      return ports.slice(-clients.length).every(each => each === port('replica-1'))
    }
    await expect.poll(async () => (await isAllOnFirst()) || ports.includes('missed'), { timeout: 60_000 }).toBe(true)
    expect(ports).not.toContain('missed')
    const settled = ports.length
    while (ports.length < settled + 300) ports.push(...(await round()))
    expect(ports).not.toContain('missed')
    const onReplica = ports.filter(each => each === port('replica-1')).length
    console.log(`${ports.length} reads, none missed, ${onReplica} on the replica that is up to date`)
    expect(onReplica / ports.length).toBeGreaterThan(0.5)
    expect(proxy.log.filter(line => !line.includes('more than 10 s behind'))).toEqual([])
  })

  test('a replica that has restarted with less is not believed to have more', async () => {
    const { clients } = await readersOf(4)
    // The replica will restart from here, so it keeps its users.
    await cluster.query('primary', 'checkpoint')
    await cluster.caughtUp()
    await cluster.query('replica-2', 'checkpoint')
    const writer = await clientOf(urlAt(port('primary')))
    const { id } = (await writer.query('insert into notes default values returning id')).rows[0]
    await cluster.caughtUp()
    const read = async () => {
      const answers = clients.map(client => client.query('select from notes where id = $1', [id]))
      return (await Promise.all(answers)).map(({ rowCount }) => rowCount)
    }
    expect(await read()).toEqual([1, 1, 1, 1])
    // The lag outlasts the test, so the clients must move to the other replica.
    await cluster.lag('replica-2', 3_600_000)
    onTestFinished(() => cluster.lag('replica-2', 0).then(() => cluster.caughtUp()))
    await cluster.kill('replica-2')
    await cluster.start('replica-2')
    for (let rounds = 0; rounds < 30; rounds++) expect(await read()).toEqual([1, 1, 1, 1])
    for (const client of clients) await untilOnReplica(client)
  })

  test('a reload or a lock on either replica is noticed', async () => {
    const { clients } = await readersOf(4)
    const read = async (column: string) => {
      const answers = await Promise.all(clients.map(client => client.query(`select ${column} as value from notes limit 1`)))
      return new Set(answers.map(({ rows }) => rows[0].value))
    }
    await cluster.query('primary', 'insert into notes default values')
    const untilOnBoth = () =>
      expect.poll(() => read('inet_server_port()')).toEqual(new Set([port('replica-1'), port('replica-2')]))
    for (const node of ['replica-1', 'replica-2']) {
      await untilOnBoth()
      await cluster.query(node, "alter system set bytea_output = 'escape'")
      await cluster.query(node, 'select pg_reload_conf()')
      // A reload must reach the clients within a second.
      await cluster.query(node, 'select pg_sleep(1.5)')
      expect(await read("'a'::bytea::text")).toEqual(new Set(['\\x61']))
    }

    await untilOnBoth()
    const migration = await clientOf(cluster.url('primary'))
    await migration.query('begin; lock table notes; select pg_switch_wal()')
    await cluster.caughtUp()
    const waiting = read('inet_server_port()')
    await expect.poll(() => cluster.query('primary', 'select from pg_locks where not granted')).toHaveLength(clients.length)
    await migration.query('commit')
    expect(await waiting).toEqual(new Set([port('primary')]))
  })

  test('a read on a silent replica moves on, whichever one the monitor sees', async () => {
    const { clients } = await readersOf(4, 2_000)
    const read = () => Promise.all(clients.map(client => client.query('select inet_server_port() as port from notes limit 1')))
    const ports = async () => (await read()).map(({ rows }) => rows[0].port)
    await expect.poll(ports).toEqual(expect.arrayContaining([port('replica-1'), port('replica-2')]))
    const isMonitored = await cluster.query('replica-1', "select from pg_stat_activity where usename = 'app' offset 1")
    const silent = isMonitored.length > 0 ? 'replica-2' : 'replica-1'
    await cluster.freeze(silent)
    onTestFinished(() => cluster.thaw(silent))
    expect(await ports()).not.toContain(port(silent))
  })

  test('without --balanced, the log names the option', async () => {
    const proxy = await proxyOf({ nodes: [urlAt(port('primary')), urlAt(balancer.port)] })
    const logAfterRead = async () => servedBy(await clientOf(proxy.url)).then(() => proxy.log.join())
    await expect.poll(logAfterRead).toMatch(/leads to several servers.*--balanced/)
  })
})

test('a balanced address that leads a client to another cluster serves it nothing', async () => {
  const other = await startCluster({ replicas: 1 })
  onTestFinished(() => other.close())
  await other.query('primary', `create role app login password 'pw' in role pg_monitor; ${NOTES}`)
  await other.caughtUp()
  const address = await tcpProxy(port('replica-1'))
  onTestFinished(() => address.close())
  const proxy = await proxyOf({ nodes: [urlAt(port('primary'))], balanced: [urlAt(address.port)] })
  address.target = portOf(other.url('replica-1'))
  const client = await clientOf(proxy.url)
  await client.query("set tidemark.guarantee = 'eventual'")
  await expect.poll(() => servedBy(client)).toMatch(/^primary.*belongs to another cluster/)
})

test('a client leaves a server that the balanced address no longer leads to', async () => {
  const address = await tcpProxy(port('replica-2'))
  onTestFinished(() => address.close())
  const proxy = await proxyOf({ nodes: [urlAt(port('primary'))], balanced: [urlAt(address.port)], users })
  const client = await clientOf(urlAt(proxy.port, 'ann'))
  const writer = await clientOf(urlAt(port('primary')))
  await expect.poll(() => portThatShows(writer, client)).toBe(port('replica-2'))

  address.target = port('replica-1')
  await cluster.query('replica-2', "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'")

  await expect.poll(() => portThatShows(writer, client)).toBe(port('replica-1'))
})

test("a gateway gets its suffix behind each client's name", async () => {
  const gateway = createServer(client => {
    client.on('error', () => {})
    client.once('data', bytes => {
      const { parameters } = wire.readOpening(bytes) as wire.Startup
      const [user, suffix] = parameters.get('user')!.split('|')
      const server = connect(port(suffix === 'replica' ? 'replica-1' : 'primary'), '127.0.0.1').on('error', () => {})
      server.write(wire.startupMessage(parameters.set('user', user!)))
      client.pipe(server).pipe(client)
    })
  })
  await once(gateway.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void gateway.close())
  const at = (gateway.address() as AddressInfo).port
  const proxy = await proxyOf({ nodes: [urlAt(at, 'app|replica'), urlAt(at)], users })
  for (const user of ['app', 'ann']) await untilOnReplica(await clientOf(urlAt(proxy.port, user)))
})

test("a replica's URL with another user changes no client's user", async () => {
  await cluster.query('primary', `create role app_ro login password 'pw' in role pg_monitor`)
  await cluster.caughtUp()
  const replica = urlAt(port('replica-1'), 'app_ro')
  const client = await clientOf((await proxyOf({ nodes: [urlAt(port('primary')), replica] })).url)
  await untilOnReplica(client)
  const balanced = await proxyOf({ nodes: [urlAt(port('primary')), urlAt(port('replica-1'))], balanced: [replica] })
  await cluster.query('primary', "create table guarded as select 'app' as who; grant select on guarded to public")
  const second = await clientOf(balanced.url)
  await untilOnReplica(second, 'select from guarded')
  for (const each of [client, second]) expect((await each.query('select from guarded where who = current_user')).rowCount).toBe(1)
})

test('when replicas serve nothing, one line says why', async () => {
  await cluster.query('primary', `create role blind login password 'pw'`)
  await cluster.caughtUp()
  const nodes = ['primary', 'replica-1'].map(node => urlAt(port(node), 'blind'))
  const blind = await proxyOf({ nodes, unusedReplicasMs: 600 })
  const client = await clientOf(blind.url)
  const lines = async () => servedBy(client).then(() => blind.log.filter(line => line.startsWith('replicas have served no read')))
  await expect.poll(lines).toEqual([expect.stringMatching(/None is usable: 127.*tidemark grants/)])

  const well = await proxyOf({ nodes: cluster.urls, unusedReplicasMs: 600, name: 'well' })
  const other = await clientOf(well.url)
  await untilOnReplica(other)
  await other.query('create temporary table mine ()')
  const logAfterRead = () => servedBy(other).then(() => well.log.at(-1))
  await expect.poll(logAfterRead).toMatch(/most frequent reason.*: its connection has state/)
})
