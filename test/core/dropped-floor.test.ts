/** A named user's read begins while the primary `a` seems to be down, so it drops the token store's floor. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const LADDER = [replica(), wait({ budgetMs: 5_000 }), primary()]

/** `write`: how far the user's write has come on the only replica, `b`. */
async function duringOutage(write: 'applied' | 'received' | 'lost', fault: 'crash' | 'late polls' = 'crash') {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const store = memoryTokenStore()
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'app',
      clock: simulation.clock('app'),
      secret: 'a secret for simulated tokens',
      logger: { warn: () => {} },
      nodes: [{ id: 'a' }, { id: 'b' }],
      // A store that is known to be local has no floor.
      store: { get: user => store.get(user), raise: (user, position) => store.raise(user, position) },
    }),
  )

  if (write === 'received') cluster.pauseReplay('b')
  if (write === 'lost') cluster.network.cut('a', 'b')
  await during(() => db.session(undefined, { user: 'ann' }).write([['k', '1']]))
  await pass(1_000)
  if (fault === 'crash') cluster.crash('a')
  else cluster.network.link('app', 'a').extraMs = 1_500
  await pass(2_000)

  const session = db.session(undefined, { user: 'ann', ladder: LADDER })
  const reading = session.read(['k'])
  await pass(1_000)

  async function served() {
    const [row] = await during(() => reading)
    return { value: row?.value, ...session.lastOutcome }
  }
  return { cluster, served }
}

test('a replica serves it with the outcome eventual', async () => {
  const { served } = await duringOutage('applied')
  expect(await served()).toMatchObject({ value: '1', node: 'b', guarantee: 'eventual' })
})

test('a primary whose polls are only late serves it with its guarantee', async () => {
  const { served } = await duringOutage('received', 'late polls')
  expect(await served()).toMatchObject({ value: '1', node: 'a', guarantee: 'read-your-writes', possiblyLost: false })
})

test('a restarted primary serves it with its guarantee', async () => {
  const { cluster, served } = await duringOutage('received')
  cluster.restart('a')
  expect(await served()).toMatchObject({ value: '1', node: 'a', guarantee: 'read-your-writes' })
})

test('a new primary that lacks the write reports the loss', async () => {
  const { cluster, served } = await duringOutage('lost')
  cluster.promote('b')
  expect(await served()).toMatchObject({ node: 'b', guarantee: 'eventual', possiblyLost: true })
})
