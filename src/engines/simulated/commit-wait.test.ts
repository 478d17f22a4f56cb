import { expect, test, vi } from 'vitest'
import { simulatedWorld } from '../../../test/engines/simulated-kit.js'
import { SimulatedCluster } from './cluster.js'
import { type SimulatedDatabaseConfig, simulatedDatabase } from './simulated-database.js'

/** A reader and a writer in two processes. The primary is `a`, and the replicas are `b` and `c`. */
async function opened(config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during } = world
  cluster.balance('readers', ['b', 'c'])
  const lines: string[] = []
  const logger = { warn: (line: string) => lines.push(line), info: (line: string) => lines.push(line) }
  const clocks = { reader: simulation.clock('reader'), writer: simulation.clock('writer') }
  const common = { secret: 'a secret for simulated tokens', guarantee: 'commit-wait', logger, ...config } as const
  const open = (from: keyof typeof clocks) =>
    during(() => simulatedDatabase(cluster, { from, name: from, clock: clocks[from], ...common }))
  const [reader, writer] = [await open('reader'), await open('writer')]
  const read = () =>
    during(async () => {
      const session = reader.session()
      const [row] = await session.read(['k'])
      return { value: row!.value, ...session.lastOutcome }
    })
  const write = (value: string) =>
    during(async () => {
      const session = writer.session()
      await session.write([['k', value]])
      return session.lastWrite!
    })
  const internalQueries = vi.spyOn(reader.core.nodes[0]!, 'latest')
  const lag = (ms: number) => {
    for (const id of ['b', 'c']) cluster.delayReplay(id, ms)
  }
  return { ...world, clocks, reader, writer, lines, internalQueries, read, write, lag }
}

test('replicas that lag by 30 ms serve every read, and the primary is asked four times in the bound', async () => {
  const { simulation, pass, internalQueries, read, write, lag } = await opened()
  lag(30)
  await read()
  const startedAt = simulation.now()
  for (let round = 0; round < 30; round++) {
    const { acknowledged, waitedMs } = await write(String(round))
    expect([acknowledged, waitedMs > 25, waitedMs < 40]).toEqual([true, true, true])
    for (let i = 0; i < 10; i++) {
      expect(await read()).toMatchObject({ value: String(round), rung: 'replica', guarantee: 'commit-wait' })
    }
  }
  expect(internalQueries.mock.calls.length).toBeLessThanOrEqual(2 + (simulation.now() - startedAt) / 25)
  await pass(400)
  internalQueries.mockClear()
  await write('nobody reads this')
  await pass(5_000)
  expect(internalQueries).not.toHaveBeenCalled()
})

test('with more lag than the bound, a write waits for the bound and its margin, and the primary serves', async () => {
  const { read, write, lag } = await opened()
  lag(300)
  await read()
  expect(await write('1')).toMatchObject({ acknowledged: false, waitedMs: expect.closeTo(105, 0) })
  expect(await read()).toMatchObject({ value: '1', node: 'a', guarantee: 'commit-wait' })
})

test("a replica that is rebuilt without an acknowledged write does not serve, though only the read's connection tells", async () => {
  const { cluster, simulation, during, reader, read, write } = await opened({ nodes: [{ id: 'a' }, { id: 'b' }] })
  await during(() => reader.core.executor.latestPosition())
  const copiedAt = simulation.now()
  expect(await write('1')).toMatchObject({ acknowledged: true })
  cluster.pauseReplay('b')
  cluster.rebuild('b', { ageMs: simulation.now() - copiedAt })
  expect(await read()).toMatchObject({ value: '1', node: 'a', reroutes: 1 })
  expect(reader.status()[1]).toMatchObject({ usable: true })
})

test('a balanced address costs each write the bound', async () => {
  const { write, lines } = await opened({ nodes: [{ id: 'a' }, { id: 'readers', balanced: true }] })
  expect(await write('1')).toMatchObject({ acknowledged: false, waitedMs: expect.closeTo(105, 0) })
  expect(lines).toContainEqual(expect.stringMatching(/^writer: .*readers leads to several servers/))
})

test('a position is too old when only the wall clock has gone on, as on a machine that was suspended', async () => {
  const { clocks, internalQueries, read } = await opened()
  await read()
  await read()
  expect(internalQueries).toHaveBeenCalledTimes(1)
  clocks.reader.jumpWall(1_000)
  await read()
  expect(internalQueries).toHaveBeenCalledTimes(2)
})
