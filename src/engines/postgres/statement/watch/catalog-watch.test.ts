/**
 * The order of lookups, checks and DDL, on virtual time.
 * `test/postgres/statements/catalog.long.test.ts` runs the queries on servers.
 */
import { beforeAll, expect, test } from 'vitest'
import { answer, newCluster } from '../../../../../test/core/fixtures.ts'
import { recordedLog } from '../../../../../test/core/recorded-log.ts'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import type { PostgresNode } from '../../connections/postgres-node.ts'
import { CatalogClassifier } from '../catalog-classifier.ts'
import { loadParser, NameList, type RunCatalogQuery } from '../index.ts'
import { CatalogWatch } from './catalog-watch.ts'
import { SNAPSHOT_QUERY } from './fingerprint-query.ts'

beforeAll(loadParser)

/** A watch whose server needs `takesMs` for a look-up, and has no objects. `server.answers`: whether checks get an answer. */
function watchWith(takesMs: number) {
  const clock = new VirtualClock()
  const cluster = newCluster([])
  cluster.observe(cluster.node('p'), answer('primary', 100, 0))
  const server = { lookUps: 0, answers: true, snapshot: '1:1:', fingerprints: 0, lastFingerprint: '', timesOut: '' }
  const lines: string[] = []
  const query = async (text: string, where = 'on its own') => {
    if (!text.includes('hashtext')) return text === SNAPSHOT_QUERY ? [{ snapshot: server.snapshot }] : []
    server.fingerprints++
    server.lastFingerprint = text
    if ([where, 'everywhere'].includes(server.timesOut)) throw Object.assign(new Error('statement timeout'), { code: '57014' })
    return [{ sum: '0', objects: 0 }]
  }
  const node = {
    node: cluster.node('p'),
    queryBehindMonitor: (text: string) =>
      server.answers ? query(text, 'behind the monitor') : Promise.reject(new Error('silent')),
    async queryMany(work: (query: RunCatalogQuery) => Promise<unknown>) {
      server.lookUps++
      await new Promise<void>(resolve => clock.setTimer(resolve, takesMs))
      return work(query as RunCatalogQuery)
    },
  } as unknown as PostgresNode
  const options = { cluster, clock, nodes: () => [node], tableScopes: false, log: recordedLog(lines, clock) }
  const watch = new CatalogWatch(options)
  const learn = async (name: string, meanwhile = async () => {}) => {
    watch.want(new NameList([name]))
    const done = watch.hurry()
    await clock.advance(takesMs / 2)
    await meanwhile()
    await clock.advance(takesMs / 2)
    await done
  }
  return { clock, lines, options, server, watch, learn }
}

test('a check does not vouch for names whose look-up began before the DDL, and ended after the check', async () => {
  const { watch, learn } = watchWith(10)
  await learn('first')
  await learn('second', async () => {
    watch.changed()
    await watch.check()
    expect(watch.isCertain()).toBe(true)
  })
  expect(watch.isCertain()).toBe(false)
  await watch.check()
  expect(watch.isCertain()).toBe(true)
})

test('the fingerprint is queried only after a transaction has ended, or for new names', async () => {
  const { clock, server, watch, learn } = watchWith(10)
  const queriesOfCheck = async () => {
    const before = server.fingerprints
    await clock.advance(2_000)
    await watch.check()
    expect(watch.isCertain()).toBe(true)
    return server.fingerprints - before
  }
  await learn('first')
  expect([await queriesOfCheck(), await queriesOfCheck()]).toEqual([1, 0])
  server.snapshot = '2:2:'
  expect([await queriesOfCheck(), await queriesOfCheck()]).toEqual([1, 0])
  await learn('second')
  expect([await queriesOfCheck(), await queriesOfCheck()]).toEqual([1, 0])
})

test('a check covers the names that were learned since the previous one', async () => {
  const { server, watch, learn } = watchWith(10)
  for (const name of ['first', 'second']) {
    await learn(name)
    await watch.check()
  }
  expect(server.lastFingerprint).toMatch(/'first'.*'second'/)
})

test('DDL causes no check until a read needs one', async () => {
  const { clock, server, watch, learn } = watchWith(10)
  await learn('first')
  await watch.check()
  const before = server.fingerprints
  for (let xid = 2; xid < 50; xid++) {
    server.snapshot = `${xid}:${xid}:`
    watch.changed()
    await clock.advance(1)
    expect(watch.isCertain()).toBe(false)
  }
  expect(server.fingerprints).toBe(before)
  watch.needed()
  await clock.advance(1)
  expect([watch.isCertain(), server.fingerprints]).toEqual([true, before + 1])
})

test('a look-up that hangs delays the first read by its limit, and later reads not at all', async () => {
  const { clock, options } = watchWith(10_000)
  const classifier = new CatalogClassifier(options)
  const waitedMs = async (isForAll: boolean, forMs: number) => {
    const since = clock.now()
    const waited = classifier
      .ready(
        'TABLE notes',
        () => isForAll,
        () => 100,
      )!
      .then(() => clock.now() - since)
    await clock.advance(forMs)
    return waited
  }
  expect([await waitedMs(false, 500), await waitedMs(false, 500)]).toEqual([100, 0])
  expect(await waitedMs(true, 9_000)).toBe(9_000)
})

test('knowledge that cannot be checked stops counting after a second', async () => {
  const { clock, server, watch, learn } = watchWith(10)
  await learn('first')
  server.answers = false
  await clock.advance(900)
  expect(watch.isCertain()).toBe(true)
  await clock.advance(100)
  expect(watch.isCertain()).toBe(false)
})

test('a program that uses new names all the time keeps the server busy for a tenth of the time, and 3 seconds', async () => {
  const { clock, server, watch } = watchWith(500)
  while (clock.now() < 100_000) {
    watch.want(new NameList([`at ${clock.now()}`]))
    await clock.advance(100)
  }
  // The last look-up may go beyond the limit.
  expect((server.lookUps - 1) * 500).toBeLessThanOrEqual(13_000)
  expect(server.lookUps).toBeGreaterThan(2)
})

test('a blocked event loop does not count as the time of a look-up', async () => {
  const { clock, server, watch, learn } = watchWith(10)
  const now = clock.now.bind(clock)
  await learn('first', async () => {
    clock.now = () => now() + 7_000
  })
  watch.want(new NameList(['second']))
  await clock.advance(100)
  expect(server.lookUps).toBe(2)
})

test('a long pause between lookups is logged, and those that statements waited for do not add up', async () => {
  const { clock, lines, watch, learn } = watchWith(1_000)
  for (let n = 0; n < 20; n++) await learn(`name ${n}`)
  watch.want(new NameList(['last']))
  await clock.advance(11_000)
  expect(watch.catalog.names.used).toContain('last')
  expect(lines).toEqual([expect.stringContaining('the catalog is slow to read')])
})

test('a check that times out behind the monitor runs on a connection of its own', async () => {
  const { clock, lines, server, watch, learn } = watchWith(10)
  await learn('first')
  await clock.advance(2_000)
  server.timesOut = 'behind the monitor'
  void watch.check()
  await clock.advance(10)
  expect([watch.isCertain(), lines]).toEqual([true, []])
})

test('checks that fail back off however often reads request them, are logged once, and recover', async () => {
  const { clock, lines, server, watch, learn } = watchWith(500)
  const keepReading = async (ms: number) => {
    for (const until = clock.now() + ms; clock.now() < until; await clock.advance(100)) void watch.check()
  }
  await learn('first')
  server.timesOut = 'everywhere'
  await keepReading(60_000)
  expect(server.lookUps).toBeLessThan(12)
  expect([watch.isCertain(), lines]).toEqual([false, [expect.stringMatching(/cannot be checked: .*statement timeout/)]])
  server.timesOut = ''
  await keepReading(12_000)
  expect(watch.isCertain()).toBe(true)
})

test('after the log has shown DDL, statements have no tables until a later check, and nothing else changes', async () => {
  const { clock, options } = watchWith(10)
  const classifier = new CatalogClassifier(options)
  const afterCheck = async () => {
    await clock.advance(750)
    classifier.classify('SELECT FROM t')
    await clock.advance(100)
    return classifier.classify('SELECT 1')
  }
  await afterCheck()
  expect((await afterCheck()).scopes).toBeUndefined()

  classifier.doubtTables()
  expect((await afterCheck()).scopes).toEqual([])

  classifier.doubtTables()
  expect(classifier.classify('SELECT 1').scopes).toBeUndefined()
  expect(classifier.classify('SELECT 1').isSettled).toBe(true)
  expect((await afterCheck()).scopes).toEqual([])
  classifier.stop()
})

test('knowledge is not newer than a moment at which a lookup was in progress, until its names have been checked', async () => {
  const { clock, watch, learn } = watchWith(10)
  await learn('first')
  let moment = 0
  await learn('second', async () => {
    moment = clock.now()
    await clock.advance(1)
    await watch.check()
    expect(watch.isNewerThan(moment)).toBe(false)
  })
  expect(watch.isNewerThan(moment)).toBe(false)
  await watch.check()
  expect(watch.isNewerThan(moment)).toBe(true)
})
