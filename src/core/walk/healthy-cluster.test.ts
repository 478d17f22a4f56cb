/** No workload within its capacity makes a healthy replica look stuck or overloaded. `a` is the primary. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { Random } from '../../../proof/simulated/random.ts'
import { simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import { readInHalves, simulatedWorld } from '../../../test/engines/simulated-world.ts'

const SEEDS = Array.from({ length: 12 }, (_, index) => index + 1)
const PHASES = 3
const PAGES_PER_PHASE = 120
/** On average, a phase keeps at most so many reports running. The library's pool has ten connections. */
const PARALLEL_REPORTS = 4

async function runMix(seed: number, isProxy: boolean) {
  const random = new Random(seed)
  const { cluster, simulation, during, pass, open, write } = simulatedWorld(simulation => new SimulatedCluster(simulation), seed)
  const log: string[] = []
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'web',
      clock: simulation.clock('web'),
      secret: 'a secret for simulated tokens',
      nodes: [{ id: 'a' }, { id: 'b' }],
      logger: { warn: line => log.push(line) },
      maxConnections: isProxy ? 100 : 10,
    }),
  )
  if (isProxy) for (const node of db.core.cluster.nodes) node.freeConnections = () => undefined
  const job = await open('a')

  const servedBy: string[] = []
  async function page(statement: string, ms: number) {
    const session = db.session()
    servedBy.push(await readInHalves(db, session, () => simulation.sleep(ms), isProxy ? statement : undefined))
    servedBy.push(await readInHalves(db, session, () => simulation.sleep(1), isProxy ? 'lookup' : undefined))
  }

  for (let phase = 0; phase < PHASES; phase++) {
    const reportMs = random.pick([300, 800, 2_000])
    const reportShare = random.pick([0.1, 0.35, 0.7, 1])
    const statements = random.pick([1, 3, 20])
    // One statement may be quick or slow, depending on its parameters.
    const quickName = random.pick(['quick', 'report'])
    cluster.delayReplay('b', random.pick([0, 50, 1_000, 6_000]))
    await pass(random.pick([0, 15_000, 50_000]))

    const pages: Promise<void>[] = []
    for (let index = 0; index < PAGES_PER_PHASE; index++) {
      if (index % 20 === 0) await write(job, `${phase}.${index}`)
      const kind = random.below(statements)
      if (random.chance(reportShare)) pages.push(page(`report ${kind}`, reportMs * random.between(0.5, 1.5)))
      else pages.push(page(`${quickName} ${kind}`, random.between(1, 20)))
      await pass((random.between(0, 2) * reportMs * reportShare) / PARALLEL_REPORTS)
    }
    await during(() => Promise.all(pages))
  }
  await during(() => db.close())
  return { servedBy, alarms: log.filter(line => /stuck|overloaded/.test(line)) }
}

for (const mode of ['library', 'proxy']) {
  test.each(SEEDS)(`${mode}, seed %i: no alarm, and at most a twentieth of the reads move`, async seed => {
    const { servedBy, alarms } = await runMix(seed, mode === 'proxy')

    expect(servedBy).toHaveLength(2 * PHASES * PAGES_PER_PHASE)
    expect(alarms).toEqual([])
    expect(servedBy.filter(node => node === 'a').length / servedBy.length).toBeLessThanOrEqual(0.05)
  })
}
