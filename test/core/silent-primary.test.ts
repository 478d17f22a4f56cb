/** A read that only a silent primary can serve. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

async function opened(options: Partial<SimulatedDatabaseConfig>) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const limits = { connectTimeoutMs: 50_000, statementTimeoutMs: 50_000 }
  const config = { from: 'router', clock: simulation.clock('router'), secret: 'a secret for simulated tokens', ...limits }
  const session = (await during(() => simulatedDatabase(cluster, { ...config, ...options }))).session()
  return { cluster, session, during, pass }
}

async function waitingRead(signal?: AbortSignal) {
  const { cluster, session, during, pass } = await opened({ lostWrites: 'error' })
  for (const id of ['b', 'c']) cluster.cut('a', id)
  await during(() => session.write([['k', '1']]))
  cluster.freeze('a')
  await pass(3_000)
  const read = session.read(['k'], { signal }).catch(error => error)
  await pass(20_000)
  return { cluster, ended: () => during(() => read) }
}

test('is served when the primary answers', async () => {
  const { cluster, ended } = await waitingRead()
  cluster.thaw('a')
  expect(await ended()).toMatchObject([{ value: '1' }])
})

test("ends by its caller's signal", async () => {
  const caller = new AbortController()
  const { ended } = await waitingRead(caller.signal)
  caller.abort('given up')
  expect(await ended()).toBe('given up')
})

test('reports a write that the successor lacks', async () => {
  const { cluster, ended } = await waitingRead()
  cluster.promote('b')
  expect(await ended()).toMatchObject({ code: 'TIDEMARK_LOST_WRITE' })
})

test.each([
  ['thaw', [{ value: null }]],
  ['crash', { code: 'TIDEMARK_NOT_SERVED' }],
] as const)("with latest, a transaction that cannot leave its replica waits for the primary's %s", async (end, expected) => {
  const { cluster, session, during, pass } = await opened({ guarantee: 'latest' })
  await pass(1_000)
  const read = session
    .transaction(
      transaction => {
        cluster.freeze('a')
        return transaction.read(['k'])
      },
      { readOnly: true },
    )
    .catch(error => error)
  await pass(20_000)
  cluster[end]('a')
  expect(await during(() => read)).toMatchObject(expected)
})
