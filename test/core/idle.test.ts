import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { Authority } from '../../src/core/cluster/authority.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

/** A process whose first poll is its last one. The primary is `a`. */
async function opened(authority?: Authority) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const config = { from: 'app', clock: world.simulation.clock('app'), secret: 'a secret for simulated tokens', idleAfterMs: 100 }
  const warnings: string[] = []
  const logger = { warn: (message: string) => void warnings.push(message) }
  const { core } = await world.during(() => simulatedDatabase(world.cluster, { ...config, logger, authority }))
  return { ...world, core, warnings }
}

test('a request that needs a position after the process became idle has all servers watched again', async () => {
  const { core, pass } = await opened()
  await pass(1_000)
  expect(core.isIdle).toBe(true)
  core.executor.context.monitor.nudge()
  await pass(50)
  expect(core.isIdle).toBe(false)
})

test('a process that has seen a promotion becomes idle only after the primary has answered', async () => {
  const { cluster, core, pass, warnings } = await opened()
  cluster.delay('a', 'app', 100)
  cluster.promote('b')
  await pass(2_000)
  expect(warnings).toEqual([expect.stringMatching(/^b is a stray/)])
  expect(core.isIdle).toBe(true)
})

test('a waking process queries its authority during the polls, and again if they show a change', async () => {
  let leader = 'a'
  let internalQueries = 0
  const ask = async () => {
    const name = leader
    internalQueries++
    return { name, isAt: ({ id }: { id: string }) => id === name }
  }
  const { cluster, core, during, pass } = await opened({ name: 'the manager', ask })
  await pass(20_000)
  internalQueries = 0
  cluster.delay('b', 'app', 100)

  const woken = core.wake()
  await pass(10)
  expect(internalQueries).toBe(1)
  cluster.promote('b')
  leader = 'b'

  await during(() => woken)
  expect(core.cluster.primary?.id).toBe('b')
})
