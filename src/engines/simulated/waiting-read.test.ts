/** A read that waits for a replica while that replica is promoted. It runs in virtual time, because the history has a deadline. */
import { expect, test } from 'vitest'
import { simulatedWorld } from '../../../test/engines/simulated-world.js'
import { primary } from '../../core/routing/primary.js'
import { wait } from '../../core/routing/wait.js'
import { SimulatedCluster } from './cluster.js'
import { simulatedDatabase } from './simulated-database.js'

test.each([
  { fate: 'has survived', isLost: false },
  { fate: 'is lost', isLost: true },
])('a read that waits through a promotion is served, and knows that its write $fate', async ({ isLost }) => {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const own = { from: 'web', clock: simulation.clock('web'), secret: 'a secret for simulated tokens', logger: { warn() {} } }
  const db = await during(() => simulatedDatabase(cluster, { ...own, nodes: [{ id: 'a' }, { id: 'b' }], lostWrites: 'error' }))

  cluster.pauseReplay('b')
  if (isLost) cluster.cut('a', 'b')
  const author = db.session()
  await during(() => author.write([['note', 'saved']]))

  const reading = author.read(['note'], { ladder: [wait({ budgetMs: 10_000 }), primary()] })
  await pass(100)
  cluster.crash('a')
  await pass(3_000)
  cluster.promote('b')

  const [row] = await during(() => reading)
  expect(row?.value).toBe(isLost ? null : 'saved')
  expect(author.lastOutcome).toMatchObject({ node: 'b', possiblyLost: isLost })
})
