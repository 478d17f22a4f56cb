/** How long reads with the guarantee `latest` wait for replicas. All times are virtual. */
import { describe, expect, test } from 'vitest'
import { fastest } from '../../src/index.ts'
import { latestWorld } from './latest-world.ts'

type World = Awaited<ReturnType<typeof latestWorld>>

function timeOf({ simulation, during }: World, reads: number, read: () => Promise<unknown>): Promise<number> {
  return during(async () => {
    const startedAt = simulation.now()
    for (let done = 0; done < reads; done++) await read()
    return simulation.now() - startedAt
  })
}

const CALLERS = {
  'a request': ({ db }: World) => {
    const session = db.session()
    return () => session.read(['k'])
  },
  'a job without a session':
    ({ db }: World) =>
    () =>
      db.readLatest(['k']),
}

describe.each(Object.entries(CALLERS))('while the primary has room, the waits of %s do not add up', (_name, callerIn) => {
  test.each([0, 2, 5, 8, 20])('at %i ms of lag', async lagMs => {
    const plain = await latestWorld({ lagMs }, { useReplicas: false, name: 'plain' })
    const plainMs = (await timeOf(plain, 100, callerIn(plain))) / 100
    const world = await latestWorld({ lagMs })
    await world.browse(20)

    for (let round = 0; round < 5; round++) {
      await world.pass(101)
      expect(await timeOf(world, 4, callerIn(world))).toBeLessThan(4 * plainMs + 15)
      await world.pass(101)
      expect(await timeOf(world, 100, callerIn(world))).toBeLessThan(2 * 100 * plainMs + 50)
    }
  })
})

describe('with a round trip of 2 ms to each server', () => {
  async function remoteWorld(config = {}, commitEveryMs = 5) {
    const world = await latestWorld({ lagMs: 2, commitEveryMs }, config)
    for (const server of ['a', 'b']) world.cluster.setLink('app', server, { delayMs: 1, jitterMs: 0 })
    await world.browse(20)
    await world.pass(101)
    return world
  }

  async function shareOnPrimary({ db }: World, work: () => Promise<unknown>): Promise<number> {
    const before = db.core.stats().reads
    await work()
    const after = db.core.stats().reads
    return ((after.byRung.primary ?? 0) - (before.byRung.primary ?? 0)) / (after.total - before.total)
  }

  test.each(Object.entries(CALLERS))('the position queries of %s do not add up either', async (_name, callerIn) => {
    const plain = await remoteWorld({ useReplicas: false, name: 'plain' })
    const plainMs = await timeOf(plain, 300, callerIn(plain))
    const world = await remoteWorld()

    expect(await timeOf(world, 300, callerIn(world))).toBeLessThan(1.8 * plainMs)
  })

  test('a read that skips its query is no fallback, so it raises no alert about lag', async () => {
    const world = await remoteWorld({}, 60_000)
    const before = world.db.core.stats().reads

    await timeOf(world, 300, () => world.db.readLatest(['k']))

    const after = world.db.core.stats().reads
    expect(after.onPrimary['long-chain']).toBeGreaterThan(50)
    expect(after.onPrimary.requested ?? 0).toBe(0)
    expect(after.fallbacks).toEqual(before.fallbacks)
  })

  test('a chain that works between its reads keeps the replica', async () => {
    const world = await remoteWorld()
    const work = () => new Promise<void>(resolve => world.simulation.clock('app').setTimer(resolve, 20))

    expect(await shareOnPrimary(world, () => timeOf(world, 200, () => world.db.readLatest(['k']).then(work)))).toBeLessThan(0.05)
  })

  test('many jobs at once keep the replica', async () => {
    const world = await remoteWorld({}, 60_000)
    const job = async () => {
      for (let read = 0; read < 200; read++) await world.db.readLatest(['k'])
    }

    expect(await shareOnPrimary(world, () => world.during(() => Promise.all([job(), job(), job()])))).toBe(0)
  })
})

test('short pages still wait for a replica with little lag, even beside a job that has used its allowance', async () => {
  const world = await latestWorld({ lagMs: 1 })
  const { db, during } = world
  await world.browse(10)

  for (let round = 0; round < 10; round++) {
    await timeOf(world, 200, () => db.readLatest(['k']))
    const session = db.session()
    await during(() => session.read(['k']))
    expect(session.lastOutcome?.node).toBe('b')
  }
  expect(db.core.stats().waits.succeeded).toBeGreaterThan(10)
})

describe("while transactions hold all of the primary's connections", () => {
  async function readBesideTransactions(lagMs: number, heldMs: number) {
    const world = await latestWorld({ lagMs }, { maxConnections: 2 })
    const { db, during, simulation, pass } = world
    await world.browse(10)

    const hold = () => new Promise<void>(resolve => simulation.clock('app').setTimer(resolve, heldMs))
    const transactions = [1, 2].map(() => db.session().transaction(hold))
    await pass(5)

    const session = db.session()
    const tookMs = await timeOf(world, 1, () => session.read(['k']))
    await during(() => Promise.all(transactions))
    return { node: session.lastOutcome?.node, guarantee: session.lastOutcome?.guarantee, tookMs }
  }

  test.each([20, 300])('a replica with %i ms of lag takes the read', async lagMs => {
    const { tookMs, ...outcome } = await readBesideTransactions(lagMs, 800)
    expect(outcome).toEqual({ node: 'b', guarantee: 'latest' })
    expect(tookMs).toBeLessThan(lagMs + 25)
  })

  test('the primary takes it if a connection is free sooner', async () => {
    const { tookMs, ...outcome } = await readBesideTransactions(300, 100)
    expect(outcome).toEqual({ node: 'a', guarantee: 'latest' })
    expect(tookMs).toBeLessThan(110)
  })
})

test('reads without a session may use all of the primary’s slots, and a session does not wait behind them', async () => {
  const world = await latestWorld({ lagMs: 60_000 }, { ladder: [fastest({ maxInFlight: 9 })] })
  const { cluster, db, during, pass } = world
  await world.browse(30, 100)
  cluster.delay('app', 'a', 10)

  const jobs = Promise.all(Array.from({ length: 90 }, () => db.readLatest(['k'])))
  await pass(100)
  expect(db.core.cluster.primary?.load.inFlight).toBe(9)
  expect(await timeOf(world, 1, () => db.session().read(['k']))).toBeLessThan(70)
  await during(() => jobs)
})

test.each([
  { lagMs: 5, commitEveryMs: 5 },
  { lagMs: 20, commitEveryMs: 53 },
  { lagMs: 20, commitEveryMs: 530 },
  { lagMs: 300, commitEveryMs: 53 },
  { lagMs: 300, commitEveryMs: 1_130 },
  { lagMs: 300, commitEveryMs: 5_300 },
])('a dry run predicts the share of the replicas at $lagMs ms of lag and a commit per $commitEveryMs ms', async traffic => {
  const countsOf = async (useReplicas: boolean) => {
    const world = await latestWorld(traffic, { useReplicas, name: String(useReplicas) })
    await world.browse(300, 197)
    return world.db.core.stats().reads
  }
  const [real, dry] = [await countsOf(true), await countsOf(false)]

  const realShare = 1 - (real.onPrimary.behind ?? 0) / real.total
  const predicted = (dry.onPrimary['replicas-off'] ?? 0) / dry.total
  expect(Math.abs(predicted - realShare)).toBeLessThan(0.22)
})

test.each([5, 10, 20])(
  "a dry run predicts the share of reads that follow the process's own writes, at %i ms of lag",
  async lagMs => {
    const countsOf = async (useReplicas: boolean) => {
      const { db, during, pass } = await latestWorld({ lagMs, commitEveryMs: 60_000 }, { useReplicas, name: String(useReplicas) })
      for (let request = 0; request < 150; request++) {
        await pass(97)
        for (let step = 0; step < (request % 3) * 2; step++) {
          await during(() => db.write([['k', `${request}.${step}`]]))
          await during(() => db.readLatest(['k']))
        }
        await during(() => db.readLatest(['k']))
      }
      return db.core.stats().reads
    }
    const [real, dry] = [await countsOf(true), await countsOf(false)]

    const realShare = 1 - (real.onPrimary.behind ?? 0) / real.total
    const predicted = (dry.onPrimary['replicas-off'] ?? 0) / dry.total
    expect(Math.abs(predicted - realShare)).toBeLessThan(0.22)
  },
)
