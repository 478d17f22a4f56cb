import { expect, onTestFinished, test, vi } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../../../test/engines/simulated-world.ts'

test.each([
  ['the default options', {}, {}, false],
  ['the read pool', {}, { side: 'replica' }, true],
  ['replicas off', { useReplicas: false }, {}, true],
] as const)('whether a read without a session gets a tracker: %s', async (_name, config, options, isTracked) => {
  const { cluster, simulation, during } = simulatedWorld(each => new SimulatedCluster(each))
  const own = { clock: simulation.clock('app'), nodes: [{ id: 'a' }, { id: 'b' }], from: 'app', logger: { info() {}, warn() {} } }
  const { core } = await during(() => simulatedDatabase(cluster, { ...own, ...config }))
  onTestFinished(() => during(() => core.close()))
  const trackRead = vi.spyOn(core.executor.modeOf('latest'), 'trackRead')

  await during(() =>
    core.executor.read('latest', options, async lease => {
      lease.release()
      return { result: 1 }
    }),
  )

  expect(trackRead.mock.results.map(({ value }) => value !== undefined)).toEqual([isTracked])
})
