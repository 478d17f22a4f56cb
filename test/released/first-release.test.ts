/** What programs of the first release use, through the package's entry points. */
import { expect, onTestFinished, test } from 'vitest'
import { checkBounds, HybridLogicalClock, unpackStamp } from '../../src/engine.js'
import { pinned, primary, replica } from '../../src/index.js'
import { SimulatedCluster, type SimulatedDatabaseConfig, Simulation, simulatedDatabase } from '../../src/testing/index.js'
import { SECRET } from '../core/fixtures.js'
import { passTime } from '../engines/simulated-world.js'

async function open(config: Partial<SimulatedDatabaseConfig> = {}) {
  const simulation = new Simulation(1)
  const cluster = new SimulatedCluster(simulation, { servers: [{ id: 'p' }, { id: 'r' }] })
  const { during } = passTime(simulation)
  const db = await during(() =>
    simulatedDatabase(cluster, { from: 'app', clock: simulation.clock('app'), secret: SECRET, ...config }),
  )
  onTestFinished(() => during(() => db.close()))
  return { cluster, db, during }
}

test.each([
  [{ ladder: [pinned(), replica(), primary()] }, 'pinned'],
  [{ preset: 'two-level' as const }, 'primary'],
])('on the simulated cluster, an author reads a write that the replica lacks: %#', async (config, rung) => {
  const { cluster, db, during } = await open(config)
  cluster.pauseReplay('r')
  const session = db.session()
  await during(() => session.write([['photo', 'sunset']]))
  expect(await during(() => session.read(['photo']))).toMatchObject([{ value: 'sunset' }])
  expect(session.lastOutcome).toMatchObject({ node: 'p', rung })
  // Control: the replica lacks it.
  expect(await during(() => db.eventual.read(['photo']))).toMatchObject([{ value: null }])
})

test('the hybrid logical clock gives growing stamps at the wall clock', () => {
  const clock = new Simulation(1).clock('app')
  const stamps = new HybridLogicalClock({ clock, persist: () => {} })
  const ms = Math.floor(clock.wallNow())
  expect([stamps.now(), stamps.now()].map(unpackStamp)).toEqual([0, 1].map(counter => ({ ms, counter })))
})

test("checkBounds refuses a common limit, or an engine's own, that cannot work", () => {
  expect(() => checkBounds({ pollIntervalMs: 0 })).toThrow('pollIntervalMs must be a number greater than 0')
  const config = { name: 'shop', ownMs: -1 }
  expect(() => checkBounds(config, ['ownMs'])).toThrow('ownMs must be')
  expect(() => checkBounds(config)).not.toThrow()
})

test('onWarning gets the warnings, beside a logger', async () => {
  const heard: string[] = []
  const logger = { warn: (message: string) => heard.push(`logger: ${message}`) }
  const { db } = await open({ logger, onWarning: message => heard.push(`onWarning: ${message}`) })
  db.core.warn('a problem')
  expect(heard).toEqual(['onWarning: a problem', 'logger: a problem'])
})
