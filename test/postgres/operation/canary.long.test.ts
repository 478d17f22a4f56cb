/** The canary on a real cluster: it sees what a broken fence does, and does no harm when its database cannot answer. */

import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from 'vitest'
import { NodePosition } from '../../../src/core/node/node-position.ts'
import { defineRung } from '../../../src/core/routing/ladder.ts'
import type { CanaryOptions, Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import type { CanaryResult } from '../../../src/index.ts'
import { replica, stale } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { type Collected, collect } from '../../support/failover.ts'

const TABLE = 'tidemark_canary'

let cluster: Cluster
let events: Collected<'tidemark:canary'>
let db: Tidemark | undefined

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
})
afterAll(() => cluster?.close())
beforeEach(() => {
  events = collect('tidemark:canary')
})
afterEach(async () => {
  events[Symbol.dispose]()
  await db?.close()
  db = undefined
  for (const node of cluster.replicas) {
    await cluster.lag(node, 0)
    await cluster.resume(node)
  }
  await cluster.query('primary', `drop table if exists ${TABLE}`)
  await cluster.caughtUp()
})

async function open(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
  db = await openWaiting(cluster, config)
  return db
}

const of = (path: string): readonly CanaryResult[] => events.messages.filter(each => each.path === path)
const rows = async () => (await cluster.query<{ n: string }>('primary', `select n from ${TABLE}`)).map(({ n }) => Number(n))
const seen = (path: string, times = 3) => until(() => of(path).length >= times, `${times} times ${path}`)

test('writes once a period and reads back by the ladder, from the primary and from each replica', async () => {
  await cluster.lag('replica-1', 150)
  const canary = (await open()).canary({ everyMs: 100 })
  const paths = ['ladder', 'primary', 'replica replica-1', 'replica replica-2']
  for (const path of paths) await seen(path)
  await canary.stop()
  expect(events.messages.map(({ path }) => path)).toEqual(expect.arrayContaining(paths))
  for (const { path, violated, failed, waitedMs } of events.messages) {
    expect([path, violated, failed]).toEqual([path, false, undefined])
    expect(waitedMs).toBeGreaterThan(0)
  }
  // The lag that there is, by the clock of whoever wrote: the slow replica's is seen to be at least what it was told.
  for (const { lagMs } of of('replica replica-1')) expect(lagMs).toBeGreaterThan(100)
  for (const { lagMs } of of('ladder')) expect(lagMs).toBeUndefined()
})

test('has one row while it runs, and none after its end; two canaries do not share a row', async () => {
  const database = await open()
  const canaries = [database.canary({ everyMs: 100 }), database.canary({ everyMs: 100 })]
  await until(() => of('primary').length >= 8, 'several rounds')
  const numbers = await rows()
  expect(numbers).toHaveLength(2)
  expect(Math.max(...numbers)).toBeGreaterThan(2)
  expect(events.messages.filter(({ violated }) => violated)).toEqual([])
  await canaries[0]!.stop()
  expect(await rows()).toHaveLength(1)
  await database.close()
  expect(await rows()).toEqual([])
  const count = events.messages.length
  await new Promise(resolve => setTimeout(resolve, 250))
  expect(events.messages).toHaveLength(count)
})

test('its reads are none of the application’s: neither their waits nor their refusals are counted', async () => {
  await cluster.lag('replica-1', 150)
  const database = await open()
  database.canary({ everyMs: 100, timeoutMs: 2_000 })
  const served = () => of('replica replica-1').filter(({ failed }) => failed === undefined).length
  await until(() => served() >= 3, 'several reads')
  await cluster.pause('replica-1')
  await until(() => of('replica replica-1').some(({ failed }) => failed !== undefined), 'the paused replica fails')
  const { reads, addedLatency, waits, canary } = database.stats()
  expect([reads.total, reads.refused, addedLatency.count]).toEqual([0, {}, 0])
  expect(waits).toEqual({ succeeded: 0, 'timed-out': 0, skipped: 0 })
  expect(canary['replica replica-1']!.reads).toBe(served())
  await database.session().query('SELECT 1')
  expect(database.stats().reads.total).toBe(1)
})

/** A broken rung: takes the read's fence away, and claims that its replica has all writes. */
const liar = defineRung({
  name: 'liar',
  fenced: true,
  step(situation) {
    Object.assign(situation.fence, { kind: 'none' })
    return situation.cluster.node('replica-2')
  },
})

test('a ladder that serves stale reads as fenced is a violation, on that path alone', async () => {
  const logged: string[] = []
  const database = await open({ ladder: [liar], logger: { warn: line => void logged.push(line) } })
  database.canary({ everyMs: 100, timeoutMs: 1_000 })
  await until(() => of('replica replica-2').some(({ failed }) => failed === undefined), 'the replica has the table')
  await cluster.pause('replica-2')

  await until(() => of('ladder').filter(({ violated }) => violated).length >= 2, 'the canary sees it')
  await seen('replica replica-1')
  expect(events.messages.filter(({ path, violated }) => violated && path !== 'ladder')).toEqual([])
  expect(logged.filter(line => line.includes('own write'))).toEqual([expect.stringContaining('by the path "ladder"')])
})

test('a fence without effect is a violation on the path of the replica that lacks the write', async () => {
  const database = await open()
  database.canary({ everyMs: 100 })
  await seen('replica replica-1')
  await cluster.pause('replica-1')
  const broken = vi.spyOn(NodePosition.prototype, 'hasApplied').mockReturnValue(true)
  try {
    await until(() => of('replica replica-1').some(({ violated }) => violated), 'the canary sees it')
    expect(of('primary').filter(({ violated }) => violated)).toEqual([])
  } finally {
    broken.mockRestore()
  }
})

test('a rung that gives less and says so is no violation', async () => {
  const database = await open({ ladder: [replica(), stale({ maxLagMs: 60_000 })] })
  const first = database.canary({ everyMs: 100, timeoutMs: 3_000 })
  await seen('replica replica-1', 1)
  await seen('replica replica-2', 1)
  await first.stop()
  await cluster.caughtUp()
  for (const node of cluster.replicas) await cluster.pause(node)
  const before = of('ladder').length
  database.canary({ everyMs: 100, timeoutMs: 1_500 })
  await until(() => of('ladder').length >= before + 3, 'the ladder answers')
  for (const { violated, failed } of of('ladder').slice(before)) expect([violated, failed]).toEqual([false, undefined])
  // What no replica has, nobody shows: the paths of the replicas fail openly.
  await until(() => of('replica replica-1').some(({ failed }) => failed !== undefined), 'the paused replica fails')
})

test('a database that does not answer, or is gone, fails rounds and nothing else', async () => {
  const rejections: unknown[] = []
  const onRejection = (reason: unknown) => rejections.push(reason)
  process.on('unhandledRejection', onRejection)
  try {
    const database = await open({ connectTimeoutMs: 500, pollTimeoutMs: 300 })
    const canary = database.canary({ everyMs: 100, timeoutMs: 500 })
    await seen('primary')
    await cluster.freeze('primary')
    await until(() => of('write').length >= 2, 'a frozen primary fails rounds', 20_000)
    await cluster.kill('primary')
    const failures = of('write').length
    await until(() => of('write').length >= failures + 2, 'a dead primary fails rounds', 20_000)
    for (const { violated, failed } of of('write')) expect([violated, typeof failed]).toEqual([false, 'string'])
    await cluster.start('primary')
    const answers = of('primary').length
    await until(() => of('primary').length >= answers + 2, 'it goes on by itself', 20_000)
    await canary.stop()
    expect(events.messages.filter(({ violated }) => violated)).toEqual([])
    await new Promise(resolve => setImmediate(resolve))
    expect(rejections).toEqual([])
  } finally {
    process.off('unhandledRejection', onRejection)
  }
})

test('uses the configured table name; if it cannot create the table, it prints the SQL once and keeps trying', async () => {
  const warn = vi.fn<(message: string) => void>()
  const database = await open({ logger: { warn } })
  database.canary({ everyMs: 100, table: 'public.watched', create: false })
  await seen('write')
  expect(warn.mock.calls.filter(([message]) => message.includes('canary'))).toHaveLength(1)
  expect(warn.mock.calls.flat().join()).toMatch(
    /CREATE TABLE IF NOT EXISTS "public"\."watched" .*\n.*GRANT SELECT, INSERT, UPDATE, DELETE/,
  )
  await cluster.query('primary', 'create table watched (id text primary key, n bigint not null, written_at timestamptz not null)')
  await seen('primary')
  expect(await cluster.query('primary', 'select count(*)::int as rows from watched')).toEqual([{ rows: 1 }])
  await database.close()
  await cluster.query('primary', 'drop table watched')
})

test('a role that may use the table, and may create none, needs no option', async () => {
  await cluster.query(
    'primary',
    `create table ${TABLE} (id text primary key, n bigint not null, written_at timestamptz not null);
     create role modest login password 'modest'; grant pg_monitor to modest;
     grant select, insert, update, delete on ${TABLE} to modest`,
  )
  await cluster.caughtUp()
  const nodes = cluster.nodes.map(name => {
    const url = new URL(cluster.url(name))
    url.username = url.password = 'modest'
    return { name, url: url.href }
  })
  ;(await open({ nodes })).canary({ everyMs: 100 })
  await seen('primary')
  expect(of('write').filter(({ failed }) => failed !== undefined)).toEqual([])
})

test('removes at its start the rows of canaries that ended without stop(), if they are a day old', async () => {
  const first = (await open()).canary({ everyMs: 100 })
  await seen('primary', 1)
  await first.stop()
  await cluster.query('primary', `insert into ${TABLE} values ('old', 1, now() - interval '25 hours'), ('newer', 1, now())`)
  const before = of('primary').length
  db!.canary({ everyMs: 100 })
  await until(() => of('primary').length > before, 'it has set up')
  const left = await cluster.query<{ id: string }>('primary', `select id from ${TABLE}`)
  expect(left.map(({ id }) => id)).not.toContain('old')
  expect(left).toHaveLength(2)
})

test.each<[CanaryOptions, RegExp]>([
  [{ everyMs: 1 }, /everyMs must be a number of at least 100, not 1/],
  [{ timeoutMs: 0 }, /timeoutMs must be a number of at least 10, not 0/],
  [{ table: 'a; drop table b' }, /canary\(\): table must be the name of a table.* not "a; drop table b"/],
])('%j is refused at once', async (options, message) => {
  const database = await open()
  expect(() => database.canary(options)).toThrow(message)
  await database.close()
  expect(() => database.canary()).toThrow(/closed/)
})
