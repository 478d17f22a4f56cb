/** Reads that leave for a replica without any wait. The proxy's count shows that each test's read has gone that way. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { ProxyOptions } from '../../src/proxy/open-proxy.ts'
import { parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { FastPath, testFailuresOnFastPath } from './fast-path.ts'
import { proxyOf } from './fixtures.ts'
import { keepFlushing } from './flushing.ts'
import { extended, RawClient, run } from './raw-client.ts'

let cluster: Cluster
let stopFlushing: () => Promise<void>

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'create table one as select 1; create table notes (id serial)')
  stopFlushing = await keepFlushing(cluster.url('primary'))
  await cluster.caughtUp()
})
afterAll(async () => {
  await stopFlushing?.()
  await cluster?.close()
})

async function open(options: Partial<ProxyOptions> = {}, first = 'set tidemark.guarantee = eventual') {
  const proxy = await proxyOf({ nodes: cluster.urls, waitForCatalog: true, ...options })
  const client = await RawClient.open(proxy.url)
  await client.value(first)
  return new FastPath(cluster, proxy, client)
}

describe.each([
  ['commit wait', { guarantee: 'commit-wait', commitWaitMs: 1_000 }, 'select'],
  ['tokens', { secret: 'x'.repeat(32) }, 'set tidemark.token = none'],
] as const)('with %s', (_, options, first) => {
  test('every form of a read takes it, and gets the answer of the primary', async () => {
    const [way, direct] = [await open(options, first), await RawClient.open(cluster.url('primary'))]
    const text = 'select $1::int from one'
    for (const client of [way.client, direct]) {
      client.send(parse('named', text), SYNC)
      await client.until()
    }
    for (const before of ['select', 'begin read only']) {
      for (const client of [way.client, direct]) await client.value(before)
      for (const request of [[query('table one')], [...extended(text, '2'), SYNC], [...run('named', '3'), SYNC]]) {
        direct.send(...request)
        expect(await way.answerTo(...request)).toEqual(await direct.until())
      }
    }
  })

  test('the fence is checked for each read', async () => {
    const way = await open(options, first)
    await way.value('select max(id) from notes')
    await cluster.pause('replica-1')
    onTestFinished(() => cluster.resume('replica-1'))
    // A token belongs to its client. With commit wait, the reader has done nothing that could warn the proxy.
    const writer = 'secret' in options ? way.client : await RawClient.open(way.proxy.url)
    const id = await writer.value('insert into notes default values returning id')
    expect(await way.client.read('select max(id) from notes')).toBe(`${id} from the primary`)
    await cluster.resume('replica-1')
    expect(await way.value('select max(id) from notes')).toBe(id)
  })
})

testFailuresOnFastPath(open)

test('requests that arrive together, or in pieces, each run once', async () => {
  const way = await open()
  const [first, second] = [query('select 1 from one'), query('select 2 from one')]
  await way.answerTo(first)
  way.client.send(first, second, first.subarray(0, 7))
  const lines = await way.client.until('Z', 2)
  way.client.send(first.subarray(7), second.subarray(0, 7))
  lines.push(...(await way.client.until()))
  way.client.send(second.subarray(7))
  lines.push(...(await way.client.until()))
  expect(lines.filter(line => line[0] === 'D')).toEqual(['D 1', 'D 2', 'D 1', 'D 2'])
})

test('a changed setting counts for the next read', async () => {
  const way = await open()
  const read = "select current_setting('app.tenant'), to_timestamp(0)::time from one"
  await way.client.value("set app.tenant = 'ann'; set timezone = 'UTC'")
  expect(await way.value(read)).toBe('ann|00:00:00')
  await way.client.value("select set_config('app.tenant', 'bob', false)")
  expect(await way.client.value(read)).toBe('bob|00:00:00')
  await way.client.value("set timezone = 'Asia/Tokyo'")
  expect(await way.client.value(read)).toBe('bob|09:00:00')
  expect(await way.value(read)).toBe('bob|09:00:00')
})

test("another client's DDL ends the verdict on a text", async () => {
  const way = await open()
  const other = await RawClient.open(way.proxy.url)
  await other.value("create table shown as select 'nobody' as tenant")
  await cluster.caughtUp()
  await way.client.value("do $$ begin perform set_config('app.' || 'tenant', 'ann', false); end $$")
  expect(await way.value('table shown')).toBe('nobody')
  // The replica would answer from the old table, and without an error.
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  await other.value("drop table shown; create view shown as select current_setting('app.' || 'tenant') as tenant")
  expect(await way.client.read('table shown')).toBe('ann from the primary')
})
