import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { capture } from '../../proof/simulated/statements.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const FACTS = {
  begin: { kind: 'begin', transactionAfter: 'open', readOnly: false, commits: false },
  write: { kind: 'write', transactionAfter: 'unchanged', readOnly: false, commits: false },
  commit: { kind: 'end', transactionAfter: 'closed', readOnly: false, commits: true },
} as const

/** A transaction that has written without a session, while the replicas lag. */
async function afterWrite() {
  const { cluster, simulation, during } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const config = { secret: 'a secret for simulated tokens', guarantee: 'read-your-writes' } as const
  const db = await during(() => simulatedDatabase(cluster, { from: 'app', clock: simulation.clock('app'), ...config }))
  for (const id of ['b', 'c']) cluster.delayReplay(id, 5_000)

  let status = 'idle'
  const transaction = await during(() => db.core.executor.begin('primary', {}, { keep: lease => lease, statusOf: () => status }))
  const run = (request, session?) =>
    during(() =>
      transaction.run({ statement: FACTS[request.kind], standby: false, session }, async () => {
        await transaction.lease.connection.request(request)
        status = request.kind === 'commit' ? 'idle' : 'open'
        return { position: () => capture(transaction.lease) }
      }),
    )

  await run({ kind: 'begin', readOnly: false, asyncCommit: false })
  await run({ kind: 'write', values: [['k', 'new']] })
  return { db, during, transaction, run }
}

test('a transaction without a session gets no tracker', async () => {
  const { transaction, run } = await afterWrite()

  const outcome = await run({ kind: 'commit' })
  transaction.release()

  expect(outcome).toMatchObject({ isCommitted: true, acknowledge: undefined })
  expect(transaction.tracker).toBeUndefined()
})

test('a session that sends only the COMMIT reads the earlier writes', async () => {
  const { db, during, transaction, run } = await afterWrite()
  const [session, stranger] = [db.session(), db.session()]

  await run({ kind: 'commit' }, session)
  transaction.release()

  const valueFor = async reader => (await during(() => reader.read(['k'])))[0]?.value
  expect(await valueFor(stranger)).not.toBe('new')
  expect(await valueFor(session)).toBe('new')
})
