/**
 * Which server computes the fingerprint, on virtual time.
 * `test/postgres/statements/catalog-on-replica.long.test.ts` runs the queries on servers.
 */
import { beforeAll, expect, test } from 'vitest'
import { answer, clusterAt } from '../../../../../test/core/fixtures.ts'
import { recordedLog } from '../../../../../test/core/recorded-log.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import { loadParser, NameList, type RunCatalogQuery } from '../index.ts'
import { CatalogWatch } from './catalog-watch.ts'
import { SNAPSHOT_QUERY } from './fingerprint-query.ts'
import type { CatalogSource, MonitorSession } from './knowledge.ts'

beforeAll(loadParser)

const POLL_MS = 500

class Server implements CatalogSource {
  readonly node: Node
  applied = 100
  sum = '1'
  objects = 1
  fingerprints = 0
  positionQueries = 0
  /** Overrides parts of the server's position. */
  reports: Partial<Observation> = {}
  responds = (): Promise<void> => Promise.resolve()
  computes = (): Promise<void> => Promise.resolve()

  constructor(node: Node) {
    this.node = node
  }

  async queryBehindMonitor<R>(text: string): Promise<R[]> {
    if (text === SNAPSHOT_QUERY) return [{ snapshot: String(this.applied) } as R]
    if (!text.includes('hashtext')) return []
    this.fingerprints++
    await this.computes()
    return [{ sum: this.sum, objects: this.objects } as R]
  }

  onMonitor<T>(work: (session: MonitorSession) => Promise<T>): Promise<T> {
    const locate = async () => {
      this.positionQueries++
      await this.responds()
      return answer(this.node.role!, this.applied, 0, { incarnation: this.node.incarnation!, ...this.reports })
    }
    return work({ locate, query: ({ select }) => this.queryBehindMonitor(select) })
  }

  queryMany<T>(work: (query: RunCatalogQuery) => Promise<T>): Promise<T> {
    return work(text => this.queryBehindMonitor(text))
  }

  resetConnections(): void {}
}

/** A watch that knows one name, and whose next check is due. */
async function watching({ replicas = 1, objects = 1 } = {}) {
  const clock = new VirtualClock()
  const cluster = clusterAt(100, ...Array<number>(replicas).fill(100))
  const servers = cluster.nodes.map(node => new Server(node))
  const [primary, replica] = servers as [Server, Server]
  const lines: string[] = []
  const watch = new CatalogWatch({ cluster, clock, nodes: () => servers, tableScopes: false, log: recordedLog(lines) })

  primary.objects = objects
  watch.want(new NameList(['notes']))
  await watch.hurry()
  await clock.advance(POLL_MS)
  primary.fingerprints = 0

  /** Commits once before each check, and expects that reads never lack certainty. */
  async function keepWriting(checks: number): Promise<void> {
    for (let n = 0; n < checks; n++) {
      for (const server of servers) server.applied++
      void watch.check()
      await clock.advance(POLL_MS)
      expect(watch.isCertain()).toBe(true)
    }
  }
  return { clock, watch, servers, primary, replica, lines, keepWriting }
}

const UNFIT: Record<string, Partial<Server>> = {
  'is behind': { applied: 50 },
  'is ahead on another timeline': { reports: { epoch: 2, applied: 9_000n } },
  'follows no timeline': { reports: { epoch: undefined } },
  'belongs to another system': { reports: { system: 'other' } },
  'has restarted since its last poll': { reports: { incarnation: 'other' } },
  'has another fingerprint': { sum: '7' },
  fails: { responds: () => Promise.reject(new Error('refused')) },
  hangs: { responds: () => new Promise(() => {}) },
}

test('under steady writes, a healthy replica computes every fingerprint', async () => {
  const { primary, replica, watch, lines, keepWriting } = await watching()
  await keepWriting(10)
  expect([primary.fingerprints, replica.fingerprints, watch.isPrimarys, lines]).toEqual([0, 10, true, []])

  // Without a commit, neither server does.
  await watch.check()
  expect([primary.fingerprints, replica.fingerprints]).toEqual([0, 10])
})

test.each([50, 300])('a check waits for a replica that lags by %i ms', async lagMs => {
  const { clock, primary, replica, keepWriting } = await watching()
  replica.applied--
  clock.setTimer(() => replica.applied++, lagMs)
  await keepWriting(1)
  expect([primary.fingerprints, replica.fingerprints]).toEqual([0, 1])
})

test.each(Object.entries(UNFIT))('a replica that %s hides no migration', async (_, fault) => {
  const { clock, watch, primary, replica } = await watching()
  const before = watch.catalog
  Object.assign(replica, fault)
  primary.sum = '2'

  void watch.check()
  await clock.advance(POLL_MS - 1)
  expect(watch.catalog).not.toBe(before)
})

test.each(Object.entries(UNFIT))('a replica that %s costs no certainty, and is rarely asked', async (_, fault) => {
  const { watch, primary, replica, lines, keepWriting } = await watching()
  const before = watch.catalog
  Object.assign(replica, fault)

  await keepWriting(100)
  expect([primary.fingerprints, lines]).toEqual([100, []])
  expect(primary.positionQueries).toBeLessThanOrEqual(10)
  expect(watch.catalog).toBe(before)
})

test.each([1, 2])('while replica %i of two is behind, the other one confirms', async behind => {
  const { servers, primary, keepWriting } = await watching({ replicas: 2 })
  servers[behind]!.applied = 50
  await keepWriting(10)
  expect(primary.fingerprints).toBeLessThanOrEqual(1)
})

test('a replica that has caught up confirms again', async () => {
  const { primary, replica, keepWriting } = await watching()
  replica.applied = 50
  await keepWriting(100)

  replica.applied = primary.applied
  await keepWriting(25)
  expect(replica.fingerprints).toBeGreaterThan(1)
})

const TIMEOUT = Object.assign(new Error('canceling statement due to statement timeout'), { code: '57014' })

test.each([50, 400])('a replica whose statement timeouts arrive in %i ms is asked ever more rarely', async afterMs => {
  const { clock, replica, keepWriting } = await watching()
  replica.computes = () => new Promise((_, reject) => clock.setTimer(() => reject(TIMEOUT), afterMs))

  await keepWriting(100_000 / POLL_MS)
  expect(replica.fingerprints).toBe(6)
  await keepWriting(300_000 / POLL_MS)
  expect(replica.fingerprints).toBe(7)
})

test('each single statement timeout costs the primary one check', async () => {
  const { primary, replica, keepWriting } = await watching()
  for (let timeouts = 0; timeouts < 5; timeouts++) {
    replica.computes = () => Promise.reject(TIMEOUT)
    await keepWriting(1)
    replica.computes = () => Promise.resolve()
    await keepWriting(3)
  }
  expect(primary.fingerprints).toBe(5)
})

test('a check that reads may wait for asks no replica: after DDL, and after an idle time', async () => {
  const { clock, watch, primary, replica } = await watching()
  watch.changed()
  await watch.check()

  await clock.advance(5_000)
  await watch.check()
  expect([primary.fingerprints, replica.positionQueries]).toEqual([2, 0])
})

test('DDL ends the wait for a replica, which then gets no further query', async () => {
  const { clock, watch, primary, replica } = await watching()
  replica.applied = 50
  void watch.check()
  await clock.advance(1)
  expect(primary.fingerprints).toBe(0)

  watch.changed()
  await clock.advance(1)
  expect(primary.fingerprints).toBe(1)
  await clock.advance(5_000)
  expect(replica.positionQueries).toBe(1)
})

test("a large fingerprint does not delay a replica's polls", async () => {
  const { primary, replica, keepWriting } = await watching({ objects: 1_001 })
  await keepWriting(1)
  expect([primary.fingerprints, replica.positionQueries]).toEqual([1, 0])
})
