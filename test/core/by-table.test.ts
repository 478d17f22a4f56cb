/** When a process reads the primary's log by default. `latest.test.ts` and the simulator check what its reads see. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { SimulatedNode } from '../../proof/simulated/simulated-node.ts'
import { TableFences } from '../../src/core/latest/table-fences.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

/** The primary is `a`. Reading its log costs it `busyMs` each time. */
async function opened(config: Partial<SimulatedDatabaseConfig> = {}, { busyMs = 0 } = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const lines: string[] = []
  const logger = { warn: (line: string) => void lines.push(line) }
  const open = (from: string, own = {}) =>
    during(() =>
      simulatedDatabase(cluster, { from, clock: simulation.clock(from), secret: 'a secret for simulated tokens', ...own }),
    )
  const db = await open('reader', { guarantee: 'latest', readsLog: true, logger, ...config })
  const writer = await open('writer')

  const { readLog } = SimulatedNode.prototype
  const logReads = vi.spyOn(SimulatedNode.prototype, 'readLog').mockImplementation(async function (this: SimulatedNode, ...rest) {
    return { ...(await readLog.apply(this, rest)), busyMs }
  })
  onTestFinished(() => void vi.restoreAllMocks())

  let value = 0
  /** For `ms`, a write to one table and a read of `key` every 100 ms. */
  async function traffic(ms: number, key = 'quiet/1') {
    const before = logReads.mock.calls.length
    const nodes: unknown[] = []
    for (const end = simulation.now() + ms; simulation.now() < end; await pass(100)) {
      await during(() => writer.write([['busy/1', String(++value)]]))
      if (lagMs === 0) await pass(50)
      const session = db.session()
      await during(() => session.read([key]))
      nodes.push(session.lastOutcome?.node)
    }
    return { onReplica: nodes.filter(node => node !== 'a').length / nodes.length, logReads: logReads.mock.calls.length - before }
  }

  let lagMs = 0
  function lag(ms: number) {
    lagMs = ms
    for (const replica of ['b', 'c']) cluster.delayReplay(replica, ms)
  }
  return { traffic, lag, lines }
}

test('the log is read only while lag would keep reads on the primary, and for five seconds more', async () => {
  const { traffic, lag, lines } = await opened()
  expect(await traffic(3_000)).toEqual({ onReplica: 1, logReads: 0 })

  lag(500)
  await traffic(3_000)
  expect((await traffic(30_000)).onReplica).toBe(1)

  lag(0)
  await traffic(7_000)
  expect(await traffic(3_000)).toEqual({ onReplica: 1, logReads: 0 })
  expect(lines).toEqual([])
})

test.each([{ latestByTable: false }, { useReplicas: false }, { commitWaitMs: 100 }])('it is never read with %j', async config => {
  const { traffic, lag } = await opened(config)
  lag(500)
  expect((await traffic(3_000)).logReads).toBe(0)
})

test.each([
  ['no read gains', 'busy/1', 1],
  ['the reads cost less than the log', 'quiet/1', 1_000],
])('it rests if %s, and tries again later', async (_, key, busyMs) => {
  const { traffic, lag } = await opened({}, { busyMs })
  lag(500)
  expect((await traffic(12_000, key)).logReads).toBeGreaterThan(0)
  expect((await traffic(6_000, key)).logReads).toBe(0)
  expect((await traffic(6_000, key)).logReads).toBeGreaterThan(0)
})

test('with the option it never rests for that', async () => {
  const { traffic, lag } = await opened({ latestByTable: true }, { busyMs: 1_000 })
  lag(500)
  await traffic(3_000)
  expect((await traffic(20_000)).onReplica).toBe(1)
})

test('the time of the reads that the marks have moved pays for the log', async () => {
  const { traffic, lag } = await opened({}, { busyMs: 5 })
  const { noteServed } = TableFences.prototype
  vi.spyOn(TableFences.prototype, 'noteServed').mockImplementation(function (this: unknown, read, replica, durationMs) {
    noteServed.call(this, read, replica, durationMs + 20)
  })
  lag(500)
  await traffic(3_000)
  expect((await traffic(20_000)).onReplica).toBe(1)
})

test('marks from before a rest are not used', async () => {
  const { traffic, lag } = await opened({}, { busyMs: 1_000 })
  await traffic(1_000)
  lag(500)
  await traffic(12_000)
  expect((await traffic(6_000, 'busy/1')).onReplica).toBe(0)
})

test('without the privilege, only the advice on low offload names it', async () => {
  const { traffic, lag, lines } = await opened({ readsLog: false })
  lag(500)
  await traffic(100_000)
  expect(lines).toEqual([])
  await traffic(150_000)
  expect(lines).toEqual([expect.stringMatching(/underused.*tables that have not changed, but the user lacks the privilege\.$/)])
})
