/** Server `b` was promoted, and the declared primary's address has followed it through a gateway, which then has a fault. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

class ClusterWithGateway extends SimulatedCluster {
  override connect(from: string, address: string) {
    return super.connect(address === 'writer' ? 'gateway' : from, address)
  }
}

async function afterPromotion() {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new ClusterWithGateway(simulation))
  cluster.balance('writer', ['a'])
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'app',
      clock: simulation.clock('app'),
      secret: 'a secret for simulated tokens',
      logger: { warn: () => {} },
      nodes: [{ id: 'writer', declaredPrimary: true }, { id: 'b' }],
      idleAfterMs: 600_000,
    }),
  )

  cluster.crash('a')
  cluster.promote('b')
  cluster.balance('writer', ['b'])
  await pass(10_000)
  await during(() => db.session().write([['k', '1']]))

  // The simulated engine reports a late poll as a lost connection. The real ones have an error of their own.
  const writer = db.core.executor.targetOf(db.core.cluster.node('writer'))
  const probe = writer.probe.bind(writer)
  writer.probe = timeoutMs =>
    probe(timeoutMs).catch(error => Promise.reject(/in time/.test(error.message) ? new Error('late') : error))

  /** The addresses that are in use for the primary, from now until `ms` have passed. */
  async function addressesWithin(ms: number) {
    const used = new Set([db.core.cluster.primary?.id])
    db.core.cluster.onChange(() => used.add(db.core.cluster.primary?.id))
    await pass(ms)
    return [...used]
  }
  return { db, gateway: cluster.network.link('gateway', 'b'), addressesWithin }
}

test('a slow address stays in use, although the application sends nothing', async () => {
  const { db, gateway, addressesWithin } = await afterPromotion()
  gateway.extraMs = 1_300

  expect(await addressesWithin(60_000)).toEqual(['writer'])
  expect(db.core.cluster.primary?.health.unanswered).toBeGreaterThan(20)
})

test('an address that breaks its connections is left after three polls', async () => {
  const { gateway, addressesWithin } = await afterPromotion()
  gateway.breakChance = 1

  expect(await addressesWithin(1_200)).toEqual(['writer', 'b'])
})

test('an address that answers nothing is left', async () => {
  const { gateway, addressesWithin } = await afterPromotion()
  gateway.cut = true

  expect(await addressesWithin(12_000)).toEqual(['writer', 'b'])
})
