/** Stuck and promoted replicas, with the default limits. `test/engines/unhealthy-replicas.long.test.ts` has real servers. */
import { describe, expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import type { ReadOptions } from '../../../proof/simulated/simulated-session.ts'
import { simulatedWorld } from '../../../test/engines/simulated-world.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { fastest } from '../routing/fastest.ts'
import { primary } from '../routing/primary.ts'

const ALONE = [{ id: 'a' }, { id: 'b' }]
const BALANCED = [{ id: 'a' }, { id: 'reader', balanced: true }]
const ON_PRIMARY = { node: 'a', reason: 'replica-stuck', isNew: true, tooOld: false }

/** The primary is `a`. The address `reader` leads to the replica `b` at first. */
function newWorld() {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  cluster.balance('reader', ['b'])
  const connect = vi.spyOn(cluster, 'connect')
  let value = 0
  async function open(config: Partial<SimulatedDatabaseConfig>, from = 'web') {
    const lines: string[] = []
    const logger = { warn: (line: string) => void lines.push(line), info: (line: string) => void lines.push(line) }
    const own = { from, clock: simulation.clock(from), secret: 'a secret for simulated tokens', logger }
    const db = await during(() => simulatedDatabase(cluster, { ...own, ...config }))
    const visit = async (options?: ReadOptions) => {
      const session = db.session()
      const [row] = await session.read(['k'], options)
      return { isNew: row?.value === String(value), ...session.lastOutcome }
    }
    const visits = (count: number) => during(() => Promise.all(Array.from({ length: count }, () => visit())))
    /** Each second has a write and four parallel visits. */
    const work = async (seconds: number) => {
      for (let second = 0; second < seconds; second++) {
        await during(() => db.write([['k', String(++value)]]))
        await pass(1_000)
        await visits(4)
      }
    }
    const countLines = (words: string) => lines.filter(line => line.includes(words)).length
    return { db, work, visits, countLines, visit: (options?: ReadOptions) => during(() => visit(options)) }
  }
  return { cluster, pass, during, open, dials: () => connect.mock.calls.filter(([, to]) => to === 'reader').length }
}

async function stuckFor(seconds: number, config: Partial<SimulatedDatabaseConfig>) {
  const world = newWorld()
  const web = await world.open(config)
  await web.work(1)
  world.cluster.pauseReplay('b')
  await web.work(seconds)
  return { ...world, ...web }
}

describe('a stuck replica', () => {
  test.each([
    ['b', ALONE],
    ['reader', BALANCED],
  ])('%s leaves its reads to the primary after 30 s, until it has caught up', async (node, nodes) => {
    const { cluster, db, work, visit, countLines } = await stuckFor(27, { nodes })
    expect(await visit()).toMatchObject({ node, isNew: false, tooOld: true })
    await work(5)
    expect(await visit()).toMatchObject(ON_PRIMARY)
    expect(await visit({ ladder: [replica(), primary()] })).toMatchObject(ON_PRIMARY)
    expect(await visit({ ladder: [replica()] })).toMatchObject({ node, tooOld: true })
    expect(await visit({ ladder: [fastest({ maxLagMs: 60_000 })] })).toMatchObject({ node, tooOld: false })
    expect(db.core.explain(undefined, {}).answer).toBe('a would serve it.')
    expect(db.status().map(({ isStuck }) => isStuck)).toEqual([undefined, true])
    await work(40)
    cluster.resumeReplay('b')
    await work(1)
    expect(await visit()).toMatchObject({ node, isNew: true, tooOld: false })
    await work(35)
    expect(countLines('every replica')).toBe(1)
    expect(countLines('every replica is stuck')).toBe(1)
    expect(countLines('new data again')).toBe(1)
  })

  test('costs the primary nothing beside a healthy one', async () => {
    const { db, visit } = await stuckFor(35, {})
    expect(await visit()).toMatchObject({ node: 'c', isNew: true })
    expect(db.core.stats().reads.onPrimary['replica-stuck'] ?? 0).toBe(0)
  })

  test('serves at once the reads for which the primary has no place', async () => {
    const { visits } = await stuckFor(3, { nodes: ALONE, ladder: [fastest({ maxLagMs: 1_000, maxInFlight: 1 })] })
    const onReplica = { node: 'b', tooOld: true, waitedMs: 0 }
    expect(await visits(3)).toMatchObject([ON_PRIMARY, onReplica, onReplica])
  })

  test('serves while the primary is down', async () => {
    const { cluster, visit } = await stuckFor(35, { nodes: ALONE })
    cluster.crash('a')
    expect(await visit()).toMatchObject({ node: 'b', tooOld: true })
  })

  test('that reports no lag is noticed 30 s after a process has seen it behind, even if that process was idle since', async () => {
    const { open, pass } = await stuckFor(1, { nodes: ALONE })
    const started = await open({ nodes: ALONE }, 'new')
    await pass(5_000)
    expect(await started.visit()).toMatchObject({ node: 'b' })
    await pass(30_000)
    expect(await started.visit()).toMatchObject(ON_PRIMARY)
  })

  test.each([
    [2_000, 8, true],
    [120_000, 45, false],
  ])('with maxLagMs %i, routing, status and the log agree', async (maxLagMs, seconds, isStuck) => {
    const { db, visit, countLines } = await stuckFor(seconds, { nodes: ALONE, ladder: [fastest({ maxLagMs })] })
    expect((await visit()).node).toBe(isStuck ? 'a' : 'b')
    expect(db.status().some(node => node.isStuck)).toBe(isStuck)
    expect(countLines('every replica')).toBe(Number(isStuck))
  })
})

describe('a request', () => {
  /** Both replicas are stuck. */
  async function withPool(size: number) {
    const world = await stuckFor(0, { maxConnections: size, connectTimeoutMs: 5_000, ladder: [fastest({ maxLagMs: 1_000 })] })
    world.cluster.pauseReplay('c')
    await world.work(3)
    const primary = world.db.core.cluster.node('a')
    primary.connectionsFor = () => size

    const times = <T>(count: number, work: () => Promise<T>) => Promise.all(Array.from({ length: count }, work))
    async function read(session = world.db.session()) {
      let node = ''
      await session.read(['k'], { onServed: outcome => (node = outcome.node) })
      return node
    }
    const moved = world.db.session()
    expect(await world.during(() => read(moved))).toBe('a')
    return { ...world, primary, times, read, moved }
  }

  test('that has left queues for the primary like any other, and meanwhile no further request leaves', async () => {
    const { cluster, db, during, pass, primary, times, read, moved } = await withPool(10)
    const second = db.session()
    await during(() => read(second))
    cluster.server('a').readDelayMs = 3_000
    const reads = times(20, () => read(moved.fork()))
    await pass(100)
    expect(primary.freeConnections()).toBe(5)
    const others = times(3, () => read(second))
    await pass(100)
    expect(primary.freeConnections()).toBeLessThan(5)
    expect(await during(() => read())).not.toBe('a')

    expect(await during(() => others)).toEqual(Array(3).fill('a'))
    expect(await during(() => reads)).toEqual(Array(20).fill('a'))
  })

  test('finds no slot while moved transactions hold half of the pool, and then stays on the replicas', async () => {
    const { cluster, db, during, pass, primary, times, read } = await withPool(10)
    const reports = times(9, () => db.session().transaction(() => cluster.simulation.sleep(2_000), { readOnly: true }))
    await pass(500)
    const page = db.session()
    expect(primary.freeConnections()).toBe(5)
    expect(await during(() => read(page))).not.toBe('a')

    await during(() => reports)
    expect(await during(() => read(page))).not.toBe('a')
    expect(await during(() => read())).toBe('a')
  })

  test('reads beside its own moved transaction', async () => {
    const { during, times, read, moved } = await withPool(2)
    const nodes = await during(() => moved.transaction(() => times(5, () => read(moved)), { readOnly: true }))

    expect(nodes).toEqual(Array(5).fill('a'))
  })

  test('reads beside its own stream, which holds the only slot', async () => {
    const { db, during, primary, read, moved } = await withPool(3)
    primary.waitLimitMs = 5_000
    const stream = () =>
      db.core.executor.read(moved, { isStream: true }, async lease => {
        await read(moved)
        lease.release()
        return { result: moved.lastOutcome }
      })

    expect(await during(stream)).toMatchObject({ node: 'a', waitedMs: 0 })
    expect(await during(() => read())).toBe('a')
  })

  test('goes back if the primary dies', async () => {
    const { cluster, during, times, read, moved } = await withPool(10)
    cluster.crash('a')
    expect(await during(() => times(8, () => read(moved)))).not.toContain('a')
  })

  test('goes back if the primary dies while its reads queue there', async () => {
    const { cluster, during, pass, times, read, moved } = await withPool(4)
    cluster.server('a').readDelayMs = 3_000
    const reads = times(8, () => read(moved))
    await pass(100)

    cluster.crash('a')

    // The first two reads have their answers already.
    expect((await during(() => reads)).slice(2)).not.toContain('a')
  })

  test('that stays open returns only after a replica has recovered', async () => {
    const { cluster, during, work, times, read, moved } = await withPool(10)
    await work(15)
    expect(await during(() => times(8, () => read(moved)))).toEqual(Array(8).fill('a'))

    cluster.resumeReplay('b')
    await work(2)
    expect(await during(() => read(moved))).toBe('b')
  })
})

describe('a balanced address', () => {
  test('with a stuck and a healthy server ends up with connections to the healthy one', async () => {
    const { cluster, work, visits, countLines } = await stuckFor(1, { nodes: BALANCED })
    cluster.balance('reader', ['b', 'c'])
    await work(25)
    expect(await visits(4)).toMatchObject(Array(4).fill({ node: 'reader', isNew: true, reroutes: 0 }))
    expect(countLines('reader has led to a server that is more than 10 s behind')).toBe(1)
  })

  test('that leads only the monitor to a healthy server gets few new connections, and serves no old page', async () => {
    const { cluster, open, dials } = newWorld()
    const { work, visit } = await open({ nodes: BALANCED })
    cluster.balance('reader', ['c'])
    cluster.pauseReplay('c')
    await work(40)
    const before = dials()
    await work(20)
    expect(dials() - before).toBeLessThan(25)
    expect(await visit()).toMatchObject(ON_PRIMARY)
  })

  test('is tried more and more rarely while it leads to the promoted server, and used when it has moved', async () => {
    const { cluster, open, pass, dials } = newWorld()
    const { work, visit, countLines } = await open({ nodes: [...BALANCED, { id: 'b' }] })
    await work(1)
    cluster.crash('a')
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(5_000)
    const before = dials()
    await work(60)
    expect(dials() - before).toBeLessThan(12)
    expect(await visit()).toMatchObject({ node: 'b', reason: 'replica-promoted' })
    cluster.balance('reader', ['c'])
    await work(20)
    expect(await visit()).toMatchObject({ node: 'reader', isNew: true })
    expect(countLines('reader has led to a primary')).toBe(1)
  })
})
