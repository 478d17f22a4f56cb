import { describe, expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { fastest } from '../../src/core/routing/fastest.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { PRESETS } from '../../src/database/presets.ts'
import { notReady, stale } from '../../src/modes/strategies/degrade.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { sticky } from '../../src/modes/strategies/sticky.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

/** A reader with the guarantee `latest`, and a writer in another process. The primary is `a`. */
async function opened(config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during } = world
  const open = (from: string, own: Partial<SimulatedDatabaseConfig>) =>
    during(() =>
      simulatedDatabase(cluster, { from, clock: simulation.clock(from), secret: 'a secret for simulated tokens', ...own }),
    )
  const db = await open('reader', { guarantee: 'latest', ...config })
  const writer = await open('writer', { ...(config.preset && { preset: config.preset }) })
  const read = (key: string, options = {}) =>
    during(async () => {
      const session = db.session()
      const [row] = await session.read([key], options)
      return { value: row!.value, ...session.lastOutcome }
    })
  return { ...world, db, writer, read }
}

describe('a read with the guarantee latest', () => {
  test.each(Object.keys(PRESETS) as (keyof typeof PRESETS)[])('sees the commits of another process: preset %s', async preset => {
    const { cluster, db, during, writer, read } = await opened({ preset })
    cluster.delayReplay('b', 30)
    cluster.delayReplay('c', 3)
    let missedByControl = 0
    for (let round = 0; round < 20; round++) {
      const value = String(round)
      await during(() => writer.write([['k', value]], { asyncCommit: round % 2 === 0, writePolicy: COMMITTED }))
      missedByControl += Number((await during(() => db.eventual.read(['k'])))[0]!.value !== value)
      await during(() => writer.write([['k', `${value}'`]], { asyncCommit: round % 2 === 0 }))
      expect(await read('k')).toMatchObject({ value: `${value}'`, guarantee: 'latest' })
    }
    expect(missedByControl).toBeGreaterThan(0)
  })

  test.each([true, false])('queries no position while every replica differs: useReplicas %s', async useReplicas => {
    const { db, read } = await opened({ useReplicas })
    const { cluster, nodes } = db.core
    const differ = (reason?: string) => {
      for (const node of cluster.nodes) cluster.noteView(node, 'rows', { database: '', differenceFrom: () => reason })
    }
    const queries = nodes.map(node => vi.spyOn(node, 'latest'))

    differ('it was written to')
    expect(await read('k')).toMatchObject({ node: 'a', reason: 'no-replica' })
    expect(queries.flatMap(query => query.mock.calls)).toEqual([])

    differ(undefined)
    expect((await read('k')).reason).toBe(useReplicas ? undefined : 'replicas-off')
  })

  test.each([
    { useReplicas: false, lagMs: 0, queriesPosition: false },
    { useReplicas: true, lagMs: 5_000, queriesPosition: false },
    { useReplicas: true, lagMs: 300, queriesPosition: true },
  ])('that waits for the primary queries its position only if a replica may catch up: %j', async situation => {
    const { useReplicas, lagMs, queriesPosition } = situation
    const ladder = [replica(), primary({ maxInFlight: 1 })]
    const { cluster, db, during, pass, writer, read } = await opened({ useReplicas, ladder })
    for (const name of ['b', 'c']) cluster.delayReplay(name, lagMs)
    // Two writes some time apart let the reader measure the lag.
    for (const value of ['old', 'new']) {
      await pass(lagMs / 2)
      await during(() => writer.write([['k', value]]))
      await read('k')
    }
    const queries = db.core.nodes.map(node => vi.spyOn(node, 'latest'))
    const readThrice = async () => {
      for (let count = 0; count < 3; count++) expect(await db.session().read(['k'])).toMatchObject([{ value: 'new' }])
    }

    await during(() => Promise.all(Array.from({ length: 4 }, readThrice)))

    expect(queries.some(query => query.mock.calls.length > 0)).toBe(queriesPosition)
  })

  test('is served by a replica with seconds of lag when the primary is overloaded', async () => {
    const { cluster, db, during, pass, writer } = await opened({ ladder: [replica(), primary({ maxInFlight: 1 })] })
    for (const name of ['b', 'c']) cluster.delayReplay(name, 2_000)
    // The primary serves at most 5 reads per second, while about 20 arrive.
    cluster.delay('reader', 'a', 100)

    const reads: Promise<string>[] = []
    for (let count = 0; count < 250; count++) {
      await during(() => writer.write([['k', String(count)]]))
      const read = db.session().read(['k'])
      reads.push(read.then(([row]) => (Number(row?.value) >= count ? 'fresh' : 'stale')).catch(error => error.code))
      await pass(50)
    }

    const results = await during(() => Promise.all(reads))
    expect(results.filter(result => result !== 'fresh')).toEqual([])
  })

  test('works on an engine that has no query of its own for it', async () => {
    const { cluster, db, during, pass, writer, read } = await opened()
    for (const node of db.core.nodes) Object.assign(node, { latest: undefined })
    cluster.delayReplay('b', 300)
    cluster.delayReplay('c', 300)
    await during(() => writer.write([['k', '1']]))
    expect(await read('k')).toMatchObject({ value: '1', node: 'a', guarantee: 'latest' })
    await pass(1_000)
    expect(await read('k')).toMatchObject({ value: '1', rung: 'replica', guarantee: 'latest' })
  })

  test('fails or degrades by its ladder without a primary, and says so', async () => {
    const { cluster, during, pass, writer, read } = await opened()
    await during(() => writer.write([['k', '1']]))
    await pass(1_000)
    expect(await read('k')).toMatchObject({ rung: 'replica' })
    cluster.crash('a')
    await expect(read('k')).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED', required: expect.stringContaining('latest') })
    await expect(read('k', { ladder: [fastest(), notReady()] })).rejects.toMatchObject({ code: 'TIDEMARK_NOT_READY' })
    const degraded = await read('k', { ladder: [fastest(), stale({ maxLagMs: 60_000 })] })
    expect(degraded).toMatchObject({ value: '1', rung: 'stale', guarantee: 'eventual', fallback: 'no-primary' })
  })

  test('keeps the process from becoming idle while it waits for a slow answer', async () => {
    // The first poll after the read began ends while the query is under way.
    const { cluster, pass, read } = await opened({ idleAfterMs: 5, pollIntervalMs: 175 })
    await pass(1_000)
    cluster.delay('a', 'reader', 50)
    expect(await read('k', { ladder: [replica(), primary()] })).toMatchObject({ rung: 'replica', guarantee: 'latest' })
  })

  test('returns to the replicas after a crash has shortened the log of the primary', async () => {
    const { cluster, during, pass, writer, read } = await opened()
    await pass(1_000)
    const many = Array.from({ length: 20 }, (_, i) => [`k${i}`, 'lost'] as const)
    await during(() => writer.write(many, { asyncCommit: true }))
    const options = { ladder: [replica(), primary()] }
    expect(await read('k0', options)).toMatchObject({ value: 'lost', node: 'a' })
    cluster.restart('a')
    await pass(5_000)
    expect(await read('k0', options)).toMatchObject({ value: null, rung: 'replica' })
  })

  test('is pinned to the primary before a later rung degrades it', async () => {
    const { cluster, during, pass, writer, read } = await opened({
      ladder: [sticky({ maxShare: 1 }), stale({ maxLagMs: 60_000 })],
    })
    await pass(1_000)
    cluster.pauseReplay('b')
    await during(() => writer.write([['k', '1']]))
    expect(await read('k')).toMatchObject({ value: '1', rung: 'sticky', guarantee: 'latest' })
  })

  test('does not trust the late answer of a primary that was replaced meanwhile', async () => {
    const { cluster, db, during, pass, open, write } = await opened()
    const old = db.core.nodes[0]!
    const latest = old.latest.bind(old)
    let letThrough = () => {}
    old.latest = async timeoutMs => {
      const answer = await latest(timeoutMs)
      await new Promise<void>(resolve => {
        letThrough = resolve
      })
      return answer
    }
    cluster.promote('b')
    await write(await open('b'), 'new')
    const rows = db.readLatest(['k'])
    await pass(20)
    db.core.usePrimary('b')
    await pass(600)
    letThrough()
    expect(await during(() => rows)).toMatchObject([{ value: 'new' }])
  })
})

test('by table, a replica that lags serves the tables that no commit has changed', async () => {
  const { cluster, during, pass, writer, read } = await opened({ latestByTable: true, readsLog: true })
  await read('quiet/1')
  await pass(1_000)
  cluster.pauseReplay('b')
  cluster.pauseReplay('c')
  await during(() =>
    writer.write([
      ['busy/1', '1'],
      ['after a savepoint/1', '2'],
    ]),
  )
  expect(await read('quiet/1')).toMatchObject({ rung: 'replica', guarantee: 'latest' })
  expect(await read('busy/1')).toMatchObject({ value: '1', node: 'a' })
  expect(await read('after a savepoint/1')).toMatchObject({ value: '2', node: 'a' })
  await during(() => writer.write([['quiet/1', '3']], { asyncCommit: true }))
  expect(await read('quiet/1')).toMatchObject({ value: '3', node: 'a' })
})
