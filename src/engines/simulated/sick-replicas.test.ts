/** Stuck and promoted replicas, with the default limits. `test/engines/sick-replicas.long.test.ts` has real servers. */
import { describe, expect, test, vi } from 'vitest'
import { simulatedWorld } from '../../../test/engines/simulated-kit.js'
import { fastest } from '../../core/routing/fastest.js'
import { primary } from '../../core/routing/primary.js'
import { replica } from '../../core/routing/replica.js'
import { SimulatedCluster } from './cluster.js'
import { type SimulatedDatabaseConfig, simulatedDatabase } from './simulated-database.js'
import type { ReadOptions } from './simulated-session.js'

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
    const told = (words: string) => lines.filter(line => line.includes(words)).length
    return { db, work, visits, told, visit: (options?: ReadOptions) => during(() => visit(options)) }
  }
  return { cluster, pass, open, dials: () => connect.mock.calls.filter(([, to]) => to === 'reader').length }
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
    const { cluster, db, work, visit, told } = await stuckFor(27, { nodes })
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
    expect(['every replica', 'every replica is stuck', 'new data again'].map(told)).toEqual([1, 1, 1])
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

  test('is noticed by a process that was idle, and by a new one although it tells no lag', async () => {
    const { cluster, open, pass } = newWorld()
    const [idle, busy] = [await open({ nodes: ALONE }, 'idle'), await open({ nodes: ALONE })]
    await pass(60_000)
    cluster.pauseReplay('b')
    await busy.work(35)
    expect(await idle.visit()).toMatchObject(ON_PRIMARY)
    const started = await open({ nodes: ALONE }, 'new')
    await pass(2_500)
    expect(await started.visit()).toMatchObject(ON_PRIMARY)
  })
})

describe('a balanced address', () => {
  test('with a stuck and a healthy server ends up with connections to the healthy one', async () => {
    const { cluster, work, visits, told } = await stuckFor(1, { nodes: BALANCED })
    cluster.balance('reader', ['b', 'c'])
    await work(25)
    expect(await visits(4)).toMatchObject(Array(4).fill({ node: 'reader', isNew: true, reroutes: 0 }))
    expect(told('reader has led to a server that is more than 10 s behind')).toBe(1)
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
    const { work, visit, told } = await open({ nodes: [...BALANCED, { id: 'b' }] })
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
    expect(told('reader has led to a primary')).toBe(1)
  })
})
