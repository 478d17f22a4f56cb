/** One caller's reads never go backwards. The primary is `a`, and the replicas are `b` and `c`. */
import { expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { ReadOptions, SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { singleReplica } from '../../src/modes/strategies/single-replica.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const ON_PRIMARY = { ladder: [primary()] }

async function opened(config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, during, pass } = world
  cluster.balance('readers', ['b', 'c'])
  const common = {
    from: 'app',
    secret: 'a secret for simulated tokens',
    guarantee: 'commit-wait',
    logger: { warn() {} },
  } as const
  const db = await during(() => simulatedDatabase(cluster, { clock: world.simulation.clock('app'), ...common, ...config }))
  let version = 0
  const write = () => during(() => db.write([['k', String(++version)]], { writePolicy: COMMITTED }))
  const read = async (session: SimulatedSession, options?: ReadOptions) => {
    const [row] = await during(() => session.read(['k'], options))
    return { version: Number(row!.value), node: session.lastOutcome!.node }
  }
  await write()
  for (let round = 0; round < 5; round++) await pass(20).then(() => read(db.session()))
  return { ...world, db, write, read }
}

test.each(['commit-wait', 'read-your-writes'] as const)(
  'with %s, a session stays with its replica, and sends no position query',
  async guarantee => {
    const { db, read } = await opened({ guarantee, commitWaitMs: 10_000 })
    const internalQueries = vi.spyOn(db.core.nodes[0]!, 'latest')
    for (const node of db.core.cluster.nodes) Object.assign(node.health, { latencyMs: 1 })
    const served = []
    for (const session of [db.session(), db.session()]) {
      const nodes = new Set()
      for (let round = 0; round < 4; round++) nodes.add((await read(session)).node)
      served.push([...nodes].join())
    }
    expect(served.sort()).toEqual(['b', 'c'])
    expect(internalQueries).not.toHaveBeenCalled()
  },
)

test('a session does not change to a replica that has less', async () => {
  const { cluster, db, pass, read, write } = await opened({ commitWaitMs: 10_000 })
  const session = db.session()
  const { node } = await read(session)
  const other = node === 'b' ? 'c' : 'b'
  cluster.pauseReplay(other)
  await write()
  await pass(20)
  expect(await read(session)).toEqual({ version: 2, node })
  const ladder = [...singleReplica(other, 0), primary()]
  expect(await read(session, { ladder })).toEqual({ version: 2, node: 'a' })
  expect(await read(db.session(), { ladder })).toEqual({ version: 1, node: other })
})

test('forks, merged sessions and an open transaction know what the session has read on the primary', async () => {
  const { cluster, db, during, read, write } = await opened({ commitWaitMs: 10_000 })
  const session = db.session()
  for (const id of ['b', 'c']) cluster.delayReplay(id, 500)
  await write()
  await read(session, ON_PRIMARY)
  for (const each of [session.fork(), db.session().merge(session)]) expect((await read(each)).version).toBe(2)
  const other = db.session()
  expect((await read(other)).version).toBe(1)
  const rows = await during(() =>
    other.transaction(transaction => other.read(['k'], ON_PRIMARY).then(() => transaction.read(['k'])), { readOnly: true }),
  )
  expect(rows[0]!.value).toBe('2')
})

test('behind a balanced address, a session does not go back', async () => {
  const { cluster, db, pass, read, write } = await opened({
    commitWaitMs: 10_000,
    nodes: [{ id: 'a' }, { id: 'readers', balanced: true }],
  })
  const session = db.session()
  for (const id of ['b', 'c']) cluster.pauseReplay(id)
  await write()
  await read(session, ON_PRIMARY)
  expect(await read(session)).toEqual({ version: 2, node: 'a' })
  for (const id of ['b', 'c']) cluster.resumeReplay(id)
  await pass(100)
  expect(await read(session)).toEqual({ version: 2, node: 'readers' })
})

test('under steady writes, a busy session leaves the primary at once, and a job that reads back each write never waits', async () => {
  const { cluster, db, during, read, write } = await opened()
  for (const id of ['b', 'c']) cluster.delayReplay(id, 30)
  const session = db.session()
  const reads = []
  for (let round = 1; round <= 100; round++) reads.push(await write().then(() => read(session, round % 10 ? {} : ON_PRIMARY)))
  const versions = reads.map(({ version }) => version)
  expect(versions).toEqual([...versions].sort((a, b) => a - b))
  expect(reads.filter(({ node }) => node === 'a')).toHaveLength(10)
  const job = db.session(undefined, { writePolicy: COMMITTED })
  for (let round = 0; round < 10; round++) {
    await during(() => job.write([['k', '0']]).then(() => job.read(['k'])))
    expect(job.lastOutcome).toMatchObject({ node: 'a', waitedMs: 0 })
  }
})

test('long-lived sessions spread out when a replica returns, and then stay', async () => {
  const { cluster, db, pass, read, write } = await opened()
  const sessions = Array.from({ length: 4 }, () => db.session())
  async function nodesAfter(rounds: number): Promise<string[]> {
    for (let round = 0; round < rounds; round++) {
      await write().then(() => pass(50))
      for (const session of sessions) await read(session)
    }
    return sessions.map(({ lastOutcome }) => lastOutcome!.node)
  }
  cluster.pauseReplay('c')
  expect(await nodesAfter(10)).toEqual(['b', 'b', 'b', 'b'])
  cluster.resumeReplay('c')
  const spread = await nodesAfter(100)
  expect([...spread].sort()).toEqual(['b', 'b', 'c', 'c'])
  expect(await nodesAfter(20)).toEqual(spread)
})
