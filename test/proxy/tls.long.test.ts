/** TLS on both sides of the proxy. The servers let its users in only by TLS, and only with a client's certificate. */
import { chmodSync, chownSync, statSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openProxy, type ProxyOptions } from '../../src/proxy/open-proxy.ts'
import { cancelRequest, query } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { createWorkspace, type Workspace } from '../../src/testing/workspace.ts'
import { portOf } from '../support/database.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { tlsMissing } from '../support/tls-only.ts'
import { selfSigned } from './certificate.ts'
import { FastPath, testFailuresOnFastPath } from './fast-path.ts'
import { changed } from './fixtures.ts'
import { keepFlushing } from './flushing.ts'
import { psqlMissing, runPsql } from './psql.ts'
import { RawClient } from './raw-client.ts'

const RULES = `host replication all all scram-sha-256
  host all postgres all scram-sha-256
  hostssl all all all scram-sha-256 clientcert=verify-ca`
const SLEEPING = "select from pg_stat_activity where wait_event = 'PgSleep'"
const CANCEL_CODE = cancelRequest(Buffer.alloc(0)).subarray(4)
/** For each server, a statement that sleeps there. */
const SLEEPS = [
  ['primary', '/* tidemark: primary */ select pg_sleep(600)'],
  ['replica-1', 'select pg_sleep(600) from one'],
]

describe.skipIf(tlsMissing)('with servers that demand TLS', () => {
  let cluster: Cluster
  let workspace: Workspace
  let stopFlushing: () => Promise<void>
  let [server, own] = [] as ReturnType<typeof selfSigned>[]
  /** One in front of each server. */
  const relays: TcpProxy[] = []
  let plainCancels = 0

  beforeAll(async () => {
    workspace = await createWorkspace()
    server = selfSigned(workspace.directory, 'server')
    own = selfSigned(workspace.directory, 'proxy')
    cluster = await startCluster({ replicas: 1 })
    await cluster.query('primary', `create table one as select 1; create role ann superuser login password 'secret'`)
    await cluster.query('primary', 'create database other')
    const settings = { ssl_cert_file: server.certFile, ssl_key_file: server.keyFile, ssl_ca_file: own.certFile, ssl: 'on' }
    for (const node of cluster.nodes) {
      const rules = (await cluster.query<{ hba_file: string }>(node, 'show hba_file'))[0]!.hba_file
      writeFileSync(rules, RULES)
      // The server may run as another user, and takes only a key of its own.
      chownSync(server.keyFile, statSync(rules).uid, -1)
      chmodSync(server.keyFile, 0o600)
      for (const [name, value] of Object.entries(settings)) await cluster.query(node, `alter system set ${name} = '${value}'`)
      await cluster.restart(node)
      const relay = await tcpProxy(portOf(cluster.url(node)))
      relay.onRequest = chunk => (plainCancels += Number(chunk.indexOf(CANCEL_CODE) === 4))
      relays.push(relay)
    }
    stopFlushing = await keepFlushing(cluster.url('primary'))
    await cluster.caughtUp()
  })

  afterAll(async () => {
    await Promise.all([stopFlushing?.(), ...relays.map(relay => relay.close())])
    await cluster?.close()
    await workspace?.remove()
  })

  const verified = () => `sslmode=verify-full&sslrootcert=${server!.certFile}&channel_binding=require`
  const urlsWith = (options: string, host = '127.0.0.1') =>
    relays.map(
      ({ port }) => `postgres://ann:secret@${host}:${port}/postgres?${options}&sslcert=${own!.certFile}&sslkey=${own!.keyFile}`,
    )

  /** A read waits for the replica. */
  async function proxyOf(nodes: readonly string[], options: Partial<ProxyOptions> = {}) {
    const patient = { waitMs: 3_600_000, pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, loginTimeoutMs: 60_000 }
    const proxy = await openProxy({
      nodes,
      port: 0,
      tls: own,
      waitForCatalog: true,
      logger: { warn() {} },
      ...patient,
      ...options,
    })
    onTestFinished(() => proxy.close())
    return proxy
  }

  test.each([
    ['verify-full with channel binding', verified],
    ['direct TLS', () => `${verified()}&sslnegotiation=direct`],
    ['require, which does not verify', () => 'sslmode=require'],
  ])('%s reaches them for clients, the monitor, the authority and the catalog of each database', async (_, options) => {
    const nodes = urlsWith(options())
    const { url } = await proxyOf(nodes, { authority: nodes[0]! })
    for (const database of ['postgres', 'other']) {
      const client = await RawClient.open(url.replace(/postgres$/, database))
      await client.value('drop table if exists made; create table made as select 7')
      await expect.poll(() => client.read('table made')).toBe('7 from the replica')
    }
  })

  test.each([
    ['without TLS', () => urlsWith('sslmode=disable'), /no pg_hba.conf entry/],
    ['with an unknown certificate', () => urlsWith(`sslmode=verify-full&sslrootcert=${own!.certFile}`), /self.signed/],
    ["with another host's certificate", () => urlsWith(verified(), 'localhost'), /does not match/],
  ])('%s the proxy does not start, and says why', async (_, nodes, reason) => {
    await expect(proxyOf(nodes())).rejects.toThrow(reason)
  })

  testFailuresOnFastPath(async () => {
    // The relays would take all rows from a server, however slow the reader is.
    const direct = urlsWith(verified()).map((url, at) => changed(url, { port: relays[at]!.target }))
    const proxy = await proxyOf(direct, { waitMs: 10 })
    const client = await RawClient.open(`${proxy.url}?sslmode=no-verify`, { 'tidemark.guarantee': 'eventual' })
    return new FastPath(cluster, proxy, client)
  })

  test.each(SLEEPS)('a cancel request is encrypted all the way to %s', async (node, sleep) => {
    const client = await RawClient.open(`${(await proxyOf(urlsWith(verified()))).url}?sslmode=no-verify`)
    await expect.poll(() => client.read('table one')).toBe('1 from the replica')
    client.send(query(sleep))
    await expect.poll(() => cluster.query(node, SLEEPING)).toHaveLength(1)
    await client.server.cancel()
    expect((await client.until()).slice(-2)).toEqual(['E ERROR 57014', 'Z I'])
    expect(plainCancels).toBe(0)
  })

  test.skipIf(psqlMissing).each(SLEEPS)('Ctrl-C in psql, with version 3.2 of the protocol, reaches %s', async (node, sleep) => {
    const { port, url } = await proxyOf(urlsWith(verified()))
    const other = await RawClient.open(url)
    await expect.poll(() => other.read('table one')).toBe('1 from the replica')
    const running = runPsql(
      port,
      'sslmode=require channel_binding=require min_protocol_version=3.2 max_protocol_version=3.2',
      sleep,
    )
    const ended = running.catch(error => error)
    onTestFinished(() => void running.child.kill('SIGKILL'))
    await expect.poll(() => cluster.query(node, SLEEPING)).toHaveLength(1)
    running.child.kill('SIGINT')
    expect((await ended).stderr).toContain('canceling statement due to user request')
  })
})
