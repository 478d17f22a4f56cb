/** The proxy follows an address that leads to the primary, though two servers take writes. The tests build on each other. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { openProxy, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { promoteBesidePrimary } from '../support/promotion.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { keepFlushing } from './flushing.ts'
import { RawClient } from './raw-client.ts'

const NOTES = "select string_agg(note, ' ' order by note) as notes from notes"
const NODES = ['primary', 'replica-1', 'replica-2']
const SLOWLY = { timeout: 60_000 }

let cluster: Cluster
let address: TcpProxy
let proxy: RunningProxy

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'create table notes (note text)')
  await cluster.caughtUp()
  address = await tcpProxy(portOf(cluster.url('primary')))
  const authority = withPort(cluster.url('primary'), address.port)
  const patient = { waitMs: 1_000, pollTimeoutMs: 60_000, waitForCatalog: true }
  proxy = await openProxy({ nodes: NODES.map(node => cluster.url(node)), authority, port: 0, logger: { warn() {} }, ...patient })
})

afterAll(async () => {
  await proxy?.close()
  await address?.close()
  await cluster?.close()
})

const write = (note: string) => `insert into notes values ('${note}')`
const notesOn = async (node: string) => (await cluster.query(node, NOTES))[0]!.notes

/** The nodes that the proxy sees in this role. */
async function seenAs(role: string, { onlyUsable = false } = {}): Promise<string[]> {
  await proxy.db.wake?.()
  const status = proxy.db.status()
  return NODES.filter((_, index) => status[index]!.role === role && (status[index]!.usable || !onlyUsable))
}
const primaries = () => seenAs('primary', { onlyUsable: true })

test('a promoted server gets neither writes nor reads, though the replica follows it', async () => {
  const early = await RawClient.open(proxy.url)
  await promoteBesidePrimary(cluster, 'replica-1')
  // Its log runs ahead of the primary's, so the replica's position alone would pass any fence.
  await cluster.query('replica-1', 'create table filler as select generate_series(1, 50000)')
  await cluster.caughtUp('replica-2')
  await expect.poll(() => seenAs('replica'), SLOWLY).not.toContain('replica-1')
  const late = await RawClient.open(proxy.url)
  await early.value(write('a'))
  await late.value(write('b'))
  for (const client of [early, late]) expect(await client.read(NOTES)).toBe('a b from the primary')
  expect(await notesOn('primary')).toBe('a b')
  expect(await notesOn('replica-1')).toBeNull()
})

test('when the address moves, clients follow, and a transaction on the old primary is ended', async () => {
  const [idle, busy] = [await RawClient.open(proxy.url), await RawClient.open(proxy.url)]
  await busy.value(`begin; ${write('c')}`)
  address.target = portOf(cluster.url('replica-1'))
  await expect.poll(primaries, SLOWLY).toEqual(['replica-1'])
  expect(await busy.until()).toEqual(['E FATAL 08006', 'closed'])
  await idle.value(write('d'))
  await (await RawClient.open(proxy.url)).value(write('e'))
  expect(await notesOn('primary')).toBe('a b')
  expect(await notesOn('replica-1')).toBe('d e')
  onTestFinished(await keepFlushing(cluster.url('replica-1')))
  await expect.poll(() => idle.read(NOTES), SLOWLY).toBe('d e from the replica')
})

test('while the address leads to a replica, a transaction is ended, and statements and new clients get 57P03', async () => {
  const [idle, busy] = [await RawClient.open(proxy.url), await RawClient.open(proxy.url)]
  await busy.value(`begin; ${write('g')}`)
  address.target = portOf(cluster.url('replica-2'))
  // A change among the servers makes the proxy ask at once.
  await cluster.stop('primary')
  await expect.poll(primaries, SLOWLY).toEqual([])
  expect(await busy.until()).toEqual(['E FATAL 08006', 'closed'])
  const answers = [idle.query(write('f')), RawClient.open(proxy.url).catch(error => error.code)]
  expect(await Promise.all(answers)).toEqual([['E FATAL 57P03', 'closed'], '57P03'])
  expect(await notesOn('replica-1')).toBe('d e')
})
