/** Reads that a client sends without waiting for answers share a position query and a round trip. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { ProxyOptions } from '../../src/proxy/open-proxy.ts'
import { message, parse, query, SYNC } from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf } from '../support/database.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'
import { Wires } from '../support/wires.ts'
import { proxyOf } from './fixtures.ts'
import { keepFlushing } from './flushing.ts'
import { extended, RawClient, run } from './raw-client.ts'

let cluster: Cluster
let wires: Wires
let stopFlushing: () => Promise<void>

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query('primary', 'create table one as select 1 as n; create table notes (id serial)')
  stopFlushing = await keepFlushing(cluster.url('primary'))
  await cluster.caughtUp()
  wires = await Wires.before(cluster)
})
afterAll(async () => {
  await wires?.close()
  await stopFlushing?.()
  await cluster?.close()
})

const WHERE = 'select inet_server_port(), $1::text from one'
const LONG = "select repeat('x', 100) from one, generate_series(1, 5000)"
const DIVIDE = 'select 1 / ($1::int - n) from one'
const SLEEP = 'select pg_sleep(600) from one'
const COUNT = 'select count(*) from notes'

const where = (label: string) => [...extended(WHERE, label), SYNC]
const rowsOf = (lines: string[]) => lines.filter(line => line[0] === 'D').map(line => line.slice(2))
const on = (node: string, ...labels: string[]) => labels.map(label => `${portOf(cluster.url(node))}|${label}`)

/** A client whose reads have reached the replica. */
async function open(options: Partial<ProxyOptions> = {}, first = 'select') {
  const proxy = await proxyOf({ nodes: Object.values(wires.urls), waitForCatalog: true, ...options })
  const client = await RawClient.open(proxy.url)
  await client.value(first)
  await until(async () => (await client.read('table one')).endsWith('replica'), 'the replica serves')

  // A request whose names are not known yet would end a group.
  for (const text of [WHERE, LONG, DIVIDE, SLEEP, COUNT]) await answersTo(client, [[parse('', text), SYNC]])
  return client
}

const openEventual = () => open({}, 'set tidemark.guarantee = eventual')

function answersTo(client: RawClient, requests: Buffer[][]): Promise<string[]> {
  client.send(...requests.flat())
  return client.until('Z', requests.length)
}

describe.each([
  ['latest', {}, 'select'],
  ['commit wait', { guarantee: 'commit-wait', commitWaitMs: 1_000 }, 'select'],
  ['tokens', { secret: 'x'.repeat(32) }, 'set tidemark.token = none'],
] as const)('with %s', (_, options, first) => {
  test('queued reads reach the replica in one trip', async () => {
    const client = await open(options, first)
    const labels = ['first-sent', 'a', 'b', 'last-sent']

    const lines = await wires.inOneTrip('replica-1', () => answersTo(client, labels.map(where)))
    expect(rowsOf(lines)).toEqual(on('replica-1', ...labels))
  })

  test('a read sees the write before it in the same pipeline', async () => {
    const client = await open(options, first)
    const before = Number(await client.value(COUNT))
    const requests = [COUNT, COUNT, 'insert into notes default values', COUNT, COUNT].map(text => [query(text)])

    const lines = await whilePaused(cluster, () => answersTo(client, requests))
    expect(rowsOf(lines).map(Number)).toEqual([before, before, before + 1, before + 1])
  })
})

test('queued reads follow the first to the primary if the replica lags', async () => {
  const client = await open()
  // A text that has never run does not count as costly.
  await answersTo(client, [[parse('where', `${WHERE} where n = 1`), SYNC]])
  const labels = ['first-sent', 'a', 'last-sent']
  const requests = labels.map(label => [...run('where', label), SYNC])

  await whilePaused(cluster, async () => {
    await client.value('insert into notes default values')
    const lines = await wires.inOneTrip('primary', () => answersTo(client, requests))
    expect(rowsOf(lines)).toEqual(on('primary', ...labels))
  })
})

test('a read that arrives later gets a fence of its own', async () => {
  const client = await open()
  const before = Number(await client.value(COUNT))
  onTestFinished(() => cluster.resume('replica-1'))

  const writeAndRead = async () => {
    await cluster.pause('replica-1')
    await cluster.query('primary', 'insert into notes default values')
    client.send(query(COUNT))
  }
  await wires.inOneTrip('replica-1', () => answersTo(client, ['first-sent', 'last-sent'].map(where)), writeAndRead)
  expect(rowsOf(await client.until())).toEqual([String(before + 1)])
})

test.each(['select', 'begin read only'])('after "%s", the answers are those of a direct connection', async first => {
  const clients = [await openEventual(), await RawClient.open(cluster.url('primary'))]
  const divide = (by: string) => [...run('divide', by), SYNC]
  const requests = [
    ...[divide('2'), [query(LONG)], [query('table one')], [query(LONG)], divide('0')],
    ...[[...extended(DIVIDE, '2'), SYNC], [...run('', '0'), SYNC], divide('2'), divide('1'), divide('2'), divide('0')],
    ...[[query('table one')], [...run('', '0'), SYNC], [query('rollback')], divide('2')],
  ]

  const answers: string[][] = []
  for (const client of clients) {
    await answersTo(client, [[parse('divide', DIVIDE), SYNC], [query(first)]])
    answers.push(await answersTo(client, requests))
  }
  expect(answers[0]).toEqual(answers[1])
})

test('the reads are served elsewhere if the connection to the replica breaks', async () => {
  const client = await openEventual()
  const labels = ['first-sent', 'a', 'last-sent']

  const reading = () => answersTo(client, labels.map(where))
  const lines = await wires.inOneTrip('replica-1', reading, socket => socket.destroy())
  expect(rowsOf(lines).map(row => row.split('|')[1])).toEqual(labels)
  expect(lines.filter(line => line[0] === 'E')).toEqual([])
})

test('a read that the replica refuses runs on the primary, and the others keep their answers', async () => {
  const client = await openEventual()
  await cluster.query('primary', 'create table grown as select 1 as old')
  await cluster.caughtUp()
  await until(async () => (await client.read('table grown')).endsWith('replica'), 'the replica serves the new table')

  await whilePaused(cluster, async () => {
    await cluster.query('primary', 'alter table grown add added int default 2')
    const lines = await answersTo(client, [where('a'), [query('select added from grown')], where('b')])
    expect(rowsOf(lines).map(row => row.split('|').at(-1))).toEqual(['a', '2', 'b'])
  })
})

/** Sends three reads after `first`, and cancels the second. Resolves to the answer to the third. */
async function answerBehindCancel(first: string): Promise<string[]> {
  const client = await openEventual()
  const sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'"
  await client.value(first)

  client.send(...where('a'), query(SLEEP), ...where('b'))
  expect(rowsOf(await client.until())).toEqual(on('replica-1', 'a'))
  await until(async () => (await cluster.query('replica-1', sleeping)).length > 0, 'the second read runs')
  await client.server.cancel()

  expect(await client.until()).toContain('E ERROR 57014')
  return await client.until()
}

test('a cancel request ends only the read that runs', async () => {
  expect(rowsOf(await answerBehindCancel('select'))).toEqual(on('replica-1', 'b'))
})

test('a cancelled read fails its transaction, and the reads behind it', async () => {
  expect(await answerBehindCancel('begin read only')).toEqual(['E ERROR 25P02', 'Z E'])
})

test('the reads before an invalid message are answered', async () => {
  const client = await openEventual()
  client.send(...where('a'), ...where('b'), message(1))

  const lines = await client.until('E')
  expect(rowsOf(lines)).toEqual(on('replica-1', 'a', 'b'))
  expect(lines.at(-1)).toBe('E FATAL 08P01')
})
