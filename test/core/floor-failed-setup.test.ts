/** The replica `b` lacks the floor of expired tokens, so Tidemark adds the primary to a ladder that omits it. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

test.each([
  ['waits for a healthy replica', false],
  ['does not wait for a replica that refuses logins', true],
])('a read with a floor %s', async (_name, refusesLogins) => {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const clock = simulation.clock('app')
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'app',
      clock,
      secret: 'a secret for simulated tokens',
      logger: { warn: () => {} },
      nodes: [{ id: 'a' }, { id: 'b' }],
    }),
  )

  cluster.pauseReplay('b')
  await during(() => db.session().write([['k', '1']]))
  const session = db.session(undefined, { ladder: [replica(), wait({ budgetMs: 5_000 })] })
  session.causal.floors.addAfter(clock.wallNow())
  await pass(100)

  const { failedSetups, cluster: nodes } = db.core.executor
  if (refusesLogins) failedSetups.noteFailure(nodes.node('b'), new Error('the login was refused'))

  await during(() => session.read(['k']))

  expect(session.lastOutcome.node).toBe('a')
  expect(session.lastOutcome.waitedMs > 0).toBe(!refusesLogins)
})
