/** PgBouncer in transaction mode between the proxy and the primary. A relay before PgBouncer notes what the proxy sends. */
import type { Socket } from 'node:net'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { bind, close, execute, FLUSH, parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { type PgBouncer, pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { describeStatement, extended, RawClient, run } from './raw-client.ts'

const SCHEMA = `
  CREATE TABLE notes AS SELECT generate_series(1, 3) AS id;
  CREATE ROLE app LOGIN PASSWORD 'pw'; CREATE ROLE unchecked LOGIN PASSWORD 'pw'; GRANT ALL ON notes TO PUBLIC;
  REVOKE ALL ON FUNCTION pg_postmaster_start_time FROM PUBLIC; GRANT ALL ON FUNCTION pg_postmaster_start_time TO app`
const USERS = { app: 'pw', unchecked: 'pw' }
const READ = 'select id from notes where id = $1'
const DELETE = 'delete from notes where id = $1 returning id'

let cluster: Cluster
let pooler: PgBouncer
let relay: TcpProxy
let proxy: RunningProxy
let clients = 0
const lines: string[] = []
const sent = new Map<Socket, string>()

const loginAs = (username: string, url: string) => Object.assign(new URL(url), { username, password: 'pw' }).href

/** `socket` leads from the relay to the pooler. What the login has sent there is forgotten. */
async function connect(user = 'app'): Promise<{ client: RawClient; socket: Socket }> {
  const name = `client ${clients++}`
  const client = await RawClient.open(loginAs(user, proxy.url), { application_name: name })
  const [socket] = [...sent].find(([, bytes]) => bytes.includes(`${name}\0`))!
  sent.set(socket, '')
  return { client, socket }
}

describe.skipIf(pgBouncerMissing)('behind the proxy, a pooler', () => {
  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', SCHEMA)
    pooler = await startPgBouncer(cluster.url('primary'), { users: USERS })
    relay = await tcpProxy(portOf(pooler.url))
    relay.onRequest = (chunk, socket) => sent.set(socket, (sent.get(socket) ?? '') + chunk.toString('latin1'))
    proxy = await openProxy({
      nodes: [withPort(pooler.url, relay.port), cluster.url('replica-1')],
      port: 0,
      guarantee: 'commit-wait',
      secret: 'x'.repeat(32),
      users: new Map(Object.entries(USERS)),
      logger: { warn: line => lines.push(line) },
    })
  })
  afterAll(async () => {
    await proxy?.close()
    await Promise.all([relay?.close(), pooler?.close()])
    await cluster?.close()
  })

  test.each(Object.keys(USERS))('does not swap the statements of two clients of %s', async user => {
    const [{ client: reader }, { client: writer }] = [await connect(user), await connect(user)]
    reader.send(parse('', READ), describeStatement(''), FLUSH)
    await reader.until('T')
    writer.send(...extended(DELETE, '0'), SYNC)
    await writer.until()
    reader.send(...run('', '1'), SYNC)
    expect(await reader.until()).toEqual(['2', 'D 1', 'C SELECT 1', 'Z I'])
  })

  test('gets the bytes of the client, and no others', async () => {
    const { client, socket } = await connect()
    const requests = [
      [query('')],
      [parse('once', READ), ...run('once', '2'), close('S', 'once'), SYNC],
      ...['begin', 'commit', 'begin', 'set transaction read only'].map(text => [query(text)]),
      [query('set local tidemark.commit_wait = off')],
      [parse('kept', READ), SYNC],
      [...run('kept', '2'), SYNC],
      [close('S', 'kept'), SYNC],
      [query('commit')],
      [...extended('begin'), ...extended(DELETE, '0'), ...extended('commit'), SYNC],
    ]
    // An answer of the proxy's own would cause the first heartbeat.
    await client.last()
    for (const request of requests) {
      client.send(...request)
      expect((await client.until()).filter(line => line[0] === 'E')).toEqual([])
    }
    expect(sent.get(socket)).toBe(Buffer.concat(requests.flat()).toString('latin1'))
  })

  test('keeps no setting of the proxy, and the log says once what it costs', async () => {
    await connect()
    await connect()
    const other = await RawClient.open(loginAs('app', pooler.url))
    expect(await other.value("select current_setting('tidemark.guarantee', true) is null")).toBe('t')
    expect(lines.filter(line => line.includes('is a pooler'))).toEqual([expect.stringContaining('the primary serves every read')])
  })

  test('leaves tokens to the proxy, also in prepared statements', async () => {
    const { client } = await connect()
    await client.value("set tidemark.token = 'none'")
    client.send(parse('', 'show tidemark.token'), describeStatement(''), FLUSH)
    await client.until('T')
    client.send(...run(''), SYNC)
    expect(await client.until()).toContain('D none')
    await client.value('update notes set id = id')
    expect(await client.value('show tidemark.token')).toMatch(/^[\w-]{20,}$/)
  })

  test("runs no other statement in place of one of the proxy's own", async () => {
    const [{ client }, { client: writer }] = [await connect(), await connect()]
    client.send(parse('', 'show tidemark.last'), describeStatement(''), FLUSH)
    await client.until('T')
    writer.send(...extended('delete from notes where false'), SYNC)
    await writer.until()
    // Only a server can run a named portal.
    client.send(bind('portal', ''), execute('portal'), SYNC)
    expect(await client.until()).toContain('D primary')
  })

  test.each([
    ['nothing', [query('select 1')], 'D 7'],
    ['a named statement', [parse('lost', READ), describeStatement('lost'), SYNC], 'E FATAL 08006'],
  ])('gets no state from a lost connection that had %s', async (_, request, expected) => {
    const { client, socket } = await connect()
    client.send(...request)
    await client.until()
    await pooler.command('reconnect')
    socket.destroy()
    // By the time that another client has logged in, the proxy has seen the loss.
    await connect()
    expect(await client.query('select 7')).toContain(expected)
  })
})
