/** Reads without tokens while the primary's pool is full. All times are virtual. */
import { expect, test } from 'vitest'
import { sendRead } from '../../proof/simulated/statements.ts'
import { MAX_BEGUN } from '../../src/core/fairness/read-backlog.ts'
import { latestWorld } from './latest-world.ts'

const HOUR_MS = 3_600_000
const PATIENT = { maxConnections: 10, connectTimeoutMs: HOUR_MS, statementTimeoutMs: HOUR_MS }

async function stuckWorld(config = {}) {
  const world = await latestWorld({ lagMs: HOUR_MS, commitEveryMs: 500 }, { ...PATIENT, ...config })
  await world.browse(30, 200)
  return world
}

type World = Awaited<ReturnType<typeof stuckWorld>>
const sleep = ({ simulation }: World, ms: number) => new Promise<void>(resolve => simulation.clock('app').setTimer(resolve, ms))

test.each([
  ['without a session', {}, ({ db }: World) => db.readLatest(['k'])],
  ['with sessions', {}, ({ db }: World) => db.session().read(['k'])],
  ['with commit wait', { guarantee: 'commit-wait' }, ({ db }: World) => db.session().read(['k'])],
])('a backlog of writes delays reads %s by one pass of the queue', async (_name, config, read) => {
  const world = await stuckWorld(config)
  let isOver = false
  // The queue takes 2.6 seconds.
  const writers = Array.from({ length: 130 }, async () => {
    while (!isOver) await world.db.session().transaction(() => sleep(world, 200))
  })
  await world.pass(1_000)

  const startedAt = world.simulation.now()
  await world.during(() => Promise.all(Array.from({ length: 200 }, () => read(world))))
  const tookMs = world.simulation.now() - startedAt
  isOver = true
  await world.during(() => Promise.all(writers))

  expect(tookMs).toBeLessThan(3_000)
})

test("one session's reads still take only half of the pool", async () => {
  const { cluster, db, during, pass } = await stuckWorld()
  db.core.cluster.primary!.connectionsFor = () => PATIENT.maxConnections
  cluster.server('a').readDelayMs = 1_000
  const session = db.session()

  const reads = Promise.all(Array.from({ length: 20 }, () => session.read(['k'])))
  await pass(500)
  expect(db.core.cluster.primary?.load.inFlight).toBe(5)
  await during(() => reads)
})

test('only a part of a burst begins at once, in order, and another caller does not wait for the rest', async () => {
  const { cluster, db, during, pass } = await stuckWorld()
  cluster.server('a').readDelayMs = 10
  const answered: number[] = []

  const burst = Array.from({ length: 5 * MAX_BEGUN }, (_, index) => db.readLatest(['k']).then(() => answered.push(index)))
  await pass(5)
  expect(db.core.cluster.primary?.load.inFlight).toBeLessThanOrEqual(2 * MAX_BEGUN)

  await during(() => db.session().read(['k']))
  expect(answered.length).toBeLessThan(2.1 * MAX_BEGUN)

  await during(() => Promise.all(burst))
  expect(answered.filter((index, place) => Math.abs(index - place) > 20)).toEqual([])
})

test('a read that any replica may serve does not wait for a burst on the primary', async () => {
  const { cluster, db, during, pass, simulation } = await stuckWorld()
  cluster.server('a').readDelayMs = 1_000
  const burst = Promise.all(Array.from({ length: 3 * MAX_BEGUN }, () => db.readLatest(['k'])))
  await pass(5)

  const startedAt = simulation.now()
  await during(() => db.eventual.read(['k']))
  expect(simulation.now() - startedAt).toBeLessThan(100)

  cluster.server('a').readDelayMs = 0
  await during(() => burst)
})

test("an ORM's readers share one line, although each read names its own pool", async () => {
  const { db, during, pass } = await stuckWorld()
  const { executor } = db.core
  const read = () =>
    executor.read('latest', { share: { isReadOnly: true } }, (lease, node, form) =>
      sendRead({ lease, target: executor.targetOf(node) }, ['k'], form),
    )
  const burst = Promise.all(Array.from({ length: 3 * MAX_BEGUN }, read))
  await pass(0)

  expect(executor.backlogCount).toBeGreaterThan(0)
  await during(() => burst)
})

test("the wait of a burst counts towards the user's connection timeout", async () => {
  const { cluster, db, during, simulation } = await stuckWorld({ connectTimeoutMs: 1_000 })
  cluster.server('a').readDelayMs = 100
  db.core.cluster.primary!.waitLimitMs = 1_000

  const startedAt = simulation.now()
  await during(() => Promise.allSettled(Array.from({ length: 5 * MAX_BEGUN }, () => db.readLatest(['k']))))
  expect(simulation.now() - startedAt).toBeLessThan(1_500)
})
