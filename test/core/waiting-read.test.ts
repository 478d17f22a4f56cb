/** Reads that a promotion overtakes. They run in virtual time, because the history has a deadline. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const LOGIN_MS = 4_000

/** An author has written a note, which the replica `b` has not applied. */
async function afterWrite(config: object, { isLost = false } = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during, pass } = world
  const clock = simulation.clock('web')
  const own = { from: 'web', clock, secret: 'a secret for simulated tokens', logger: { warn() {} }, connectTimeoutMs: LOGIN_MS }
  const db = await during(() => simulatedDatabase(cluster, { ...own, nodes: [{ id: 'a' }, { id: 'b' }], ...config }))

  cluster.pauseReplay('b')
  if (isLost) cluster.cut('a', 'b')
  const author = db.session()
  await during(() => author.write([['note', 'saved']]))

  async function failOver(): Promise<void> {
    await pass(100)
    cluster.crash('a')
    await pass(3_000)
    cluster.promote('b')
  }

  async function readThroughPromotion() {
    const reading = author.read(['note'], { ladder: [replica(), wait({ budgetMs: 10_000 }), primary()] })
    await failOver()
    return during(() => reading)
  }

  return { ...world, clock, db, author, failOver, readThroughPromotion }
}

const GUARANTEES = ['read-your-writes', 'latest', 'commit-wait']

test.each(GUARANTEES)('with %s, a read that waits through a promotion finds a surviving write', async guarantee => {
  const { author, readThroughPromotion } = await afterWrite({ guarantee, lostWrites: 'error' })

  expect(await readThroughPromotion()).toMatchObject([{ value: 'saved' }])
  expect(author.lastOutcome).toMatchObject({ node: 'b', possiblyLost: false })
})

test.each(GUARANTEES)('with %s, such a read reports a lost write, and the next one does not', async guarantee => {
  const { author, during, readThroughPromotion } = await afterWrite({ guarantee }, { isLost: true })

  expect(await readThroughPromotion()).toMatchObject([{ value: null }])
  expect(author.lastOutcome).toMatchObject({ node: 'b', possiblyLost: true })
  await during(() => author.read(['note']))
  expect(author.lastOutcome?.possiblyLost).toBe(false)
})

test("with lostWrites: 'error', that report is the read's error", async () => {
  const { readThroughPromotion } = await afterWrite({ lostWrites: 'error' }, { isLost: true })

  await expect(readThroughPromotion()).rejects.toMatchObject({ name: 'LostWriteError', verdict: 'possibly-lost' })
})

test.each([
  { connectTimeoutMs: LOGIN_MS, heldMs: LOGIN_MS },
  { connectTimeoutMs: 60_000, heldMs: 5_000 },
])('a server that never sends its history holds only the reads that need it, for $heldMs ms', async ({ heldMs, ...config }) => {
  const { db, author, clock, during, pass, failOver } = await afterWrite(config)
  db.core.executor.context.engine.history = (_node, _timelineId, timeoutMs) =>
    new Promise(resolve => clock.setTimer(() => resolve(undefined), timeoutMs))

  await failOver()
  while (db.core.cluster.primary?.id !== 'b') await pass(50)

  const startedAt = clock.now()
  const timed = (read: Promise<unknown>) => Promise.allSettled([read]).then(() => clock.now() - startedAt)
  const impatient = new AbortController()
  clock.setTimer(() => impatient.abort(), 200)
  const reads = [db.session().read(['note']), author.read(['note'], { signal: impatient.signal }), author.read(['note'])]
  const [visitorMs, abortedMs, authorMs] = await during(() => Promise.all(reads.map(timed)))

  expect(Math.max(visitorMs!, abortedMs!)).toBeLessThan(300)
  expect(authorMs).toBeGreaterThan(heldMs - 100)
  expect(authorMs).toBeLessThan(heldMs + 100)
  expect(author.lastOutcome?.possiblyLost).toBe(true)
})
