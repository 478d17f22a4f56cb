/** What ends a read's wait in the queue of a healthy replica, in virtual time. `a` is the primary, and each pool has ten connections. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../../../test/engines/simulated-world.ts'
import { notReady } from '../../modes/strategies/degrade.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { wait } from '../../modes/strategies/wait.ts'
import { fastest } from '../routing/fastest.ts'
import { primary } from '../routing/primary.ts'
import type { RouteOptions } from '../seam/read-options.ts'

const REPORT = { on: 'replica' } as const

async function opened(config: Partial<SimulatedDatabaseConfig> = {}) {
  const { cluster, simulation, during } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'router',
      clock: simulation.clock('router'),
      secret: 'a secret for simulated tokens',
      nodes: [{ id: 'a' }, { id: 'b' }],
      logger: { warn() {} },
      connectTimeoutMs: 5_000,
      ...config,
    }),
  )
  db.core.cluster.node('a').connectionsFor = () => 10

  /** Resolves to the node that has served, or to the error's code or class. */
  const read = (ms: number, options: RouteOptions = {}, scope: 'eventual' | ReturnType<typeof db.session> = 'eventual') =>
    db.core.executor
      .read(scope, options, async (lease, node) => {
        await simulation.sleep(ms)
        lease.release()
        return { result: node.id }
      })
      .catch(error => error.code ?? error.constructor.name)
  const job = async (count: number, ms: number, options?: RouteOptions) =>
    new Set(await Promise.all(Array.from({ length: count }, () => read(ms, options))))

  return { db, cluster, simulation, during, read, job }
}

test.each([
  ['maxInFlight', [fastest({ maxInFlight: 2 })]],
  ['a last rung that refuses', [replica(), primary({ maxInFlight: 2 }), notReady()]],
  ['no rung for the primary', [replica(), wait({ budgetMs: 5_000 })]],
])('a queue that advances fails no read, with %s', async (_, ladder) => {
  const { during, job } = await opened({ ladder })

  const endings = await during(() => job(500, 500))

  endings.delete('a')
  expect(endings).toEqual(new Set(['b']))
})

test("the application's timeout for connections still ends the wait", async () => {
  const { db, during, job } = await opened({ ladder: [replica()] })
  db.core.cluster.node('b').waitLimitMs = 5_000

  expect(await during(() => job(500, 500))).toContain('TIDEMARK_NOT_SERVED')
})

test.each([
  ['short', 200, 500],
  ['longer than the limit for connecting', 30, 12_000],
])('reports stay on the replica if they are %s', async (_, count, ms) => {
  const { during, job } = await opened({ ladder: [fastest({ turnMs: 0 })] })

  expect(await during(() => job(count, ms, REPORT))).toEqual(new Set(['b']))
})

async function withTimeout(connectTimeoutMs: number, config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = await opened({ connectTimeoutMs, ...config })
  for (const node of world.db.core.cluster.nodes) node.waitLimitMs = connectTimeoutMs
  return world
}

test.each([500, 12_000])("reports of %i ms get the application's timeout, and not the primary", async ms => {
  const { during, job } = await withTimeout(4_000)

  expect(await during(() => job(200, ms, REPORT))).toEqual(new Set(['b', 'PoolTimeoutError']))
})

test('a report that has timed out tries the other replica', async () => {
  const { db, during, job, read } = await withTimeout(4_000, { nodes: [{ id: 'a' }, { id: 'b', weight: 100 }, { id: 'c' }] })

  const endings = await during(() => Promise.all([job(10, 12_000, REPORT), read(0, REPORT)]))

  expect(endings).toEqual([new Set(['b']), 'c'])
  expect(db.core.stats().reads.reroutes).toEqual({ busy: 1 })
})

test('a report leaves a silent replica, even if it times out before a poll does', async () => {
  const { cluster, simulation, during, job, read } = await withTimeout(300)
  const afterSilence = () => {
    cluster.network.cut('router', 'b')
    return read(0, REPORT)
  }

  const [, report] = await during(() => Promise.all([job(10, 3_000, REPORT), simulation.sleep(500).then(afterSilence)]))

  expect(report).toBe('a')
})

test.each([
  ['by default', () => opened()],
  ['with a timeout', () => withTimeout(4_000)],
])('%s, a report leaves a pool that transactions have filled, because they may be waiting for it', async (_, open) => {
  const { db, simulation, during, read } = await open()
  const report = simulation.sleep(1_000).then(() => read(0, REPORT))

  await during(() => Promise.all(Array.from({ length: 10 }, () => db.session().transaction(() => report, { readOnly: true }))))

  expect(await report).toBe('a')
})

test('queued reports do not keep the reads behind them from leaving', async () => {
  const { simulation, during, read, job } = await opened()

  const [, page] = await during(() => Promise.all([job(50, 8_000, REPORT), simulation.sleep(500).then(() => read(0))]))

  expect(page).toBe('a')
})

test('with maxInFlight, a session whose workers have begun to leave the replica fails no read', async () => {
  const { db, during, read } = await opened({ ladder: [fastest({ maxInFlight: 2 })] })
  const session = db.session()
  const worker = async () => [await read(500, {}, session), await read(500, {}, session), await read(500, {}, session)]

  const endings = await during(() => Promise.all(Array.from({ length: 100 }, worker)))

  expect(new Set(endings.flat())).toEqual(new Set(['a', 'b']))
  expect(db.core.stats().reads.refused).toEqual({})
})
