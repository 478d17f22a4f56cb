/** A read with the guarantee `latest` waits for a replica as long as its cost justifies. All times are virtual. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, test } from 'vitest'
import { sendRead } from '../../proof/simulated/statements.ts'
import { ReadCost } from '../../src/core/routing/read-cost.ts'
import { latestWorld } from './latest-world.ts'

async function worldAt(lagMs: number, config = {}) {
  const world = await latestWorld({ lagMs }, config)
  const { executor } = world.db.core
  const { clock } = executor
  await world.browse(20)

  /** A statement that keeps either server busy for `durationMs`. */
  function statement(durationMs: number) {
    const cost = new ReadCost()
    return async (session = world.db.session()) => {
      let server: string | undefined
      const startedAt = clock.now()
      await executor.read(session, { cost }, async (lease, node, form) => {
        server = node.id
        if (durationMs > 0) await new Promise<void>(resolve => clock.setTimer(resolve, durationMs))
        return sendRead({ lease, target: executor.targetOf(node), signal: undefined }, ['k'], form)
      })
      return { server, tookMs: clock.now() - startedAt }
    }
  }

  async function repeat<T>(times: number, read: () => Promise<T>): Promise<T[]> {
    const results: T[] = []
    while (results.length < times) results.push(await world.during(read))
    return results
  }
  return { ...world, statement, repeat }
}

test.each([
  [300, 30, 'b'],
  [300, 100, 'b'],
  [300, 250, 'a'],
  [0, 30, 'a'],
])('a read of %i ms at %i ms of lag runs on %s', async (durationMs, lagMs, server) => {
  const { statement, repeat } = await worldAt(lagMs)
  const read = statement(durationMs)
  await repeat(2, read)

  for (const run of await repeat(10, read)) {
    expect(run.server).toBe(server)
    expect(run.tookMs).toBeLessThan(server === 'a' ? durationMs + 5 : durationMs + lagMs + 15)
  }
})

test.each([10, 14, 18, 25])('a page takes at most 15 ms plus half of its time longer, at %i ms of lag', async lagMs => {
  const { db, statement, repeat } = await worldAt(lagMs)
  const read = statement(24)
  await repeat(5, read)

  const session = db.session()
  const page = await repeat(100, () => read(session))
  expect(page.reduce((sum, { tookMs }) => sum + tookMs, 0)).toBeLessThan(15 + 1.5 * 100 * 24.4)
})

test('a costly read still asks for a position at the end of a long chain', async () => {
  const { cluster, db, statement, repeat } = await worldAt(0)
  for (const server of ['a', 'b']) cluster.setLink('app', server, { delayMs: 1, jitterMs: 0 })
  const report = statement(300)
  await repeat(2, report)

  for (let round = 0; round < 5; round++) {
    const session = db.session()
    while (session.lastOutcome?.reason !== 'long-chain') await repeat(1, () => session.read(['k']))
    expect(await repeat(1, () => report(session))).toMatchObject([{ server: 'b' }])
  }
})

test('no read waits for a replica while a distant primary has a free connection', async () => {
  const { cluster, db, during, pass, browse } = await worldAt(1_800, { maxConnections: 30, pollTimeoutMs: 10_000 })
  cluster.setLink('app', 'a', { delayMs: 150, jitterMs: 0 })
  await browse(5)

  const reads = []
  for (; reads.length < 100; await pass(40)) {
    const session = db.session()
    reads.push(session.read(['k']).then(() => session.lastOutcome?.waitedMs))
  }
  expect(Math.max(...((await during(() => Promise.all(reads))) as number[]))).toBe(0)
})

test('each HTTP request has an allowance of its own, without the middleware', async () => {
  const { db, during, browse } = await latestWorld({ lagMs: 5 })
  await browse(20)
  await during(() => db.readLatest(['k']))
  const onPrimary = () => db.core.stats().reads.byRung.primary ?? 0
  const job = async () => {
    for (let read = 0; read < 10; read++) await db.readLatest(['k'])
  }

  await using server = createServer((_, response) => {
    void during(() => db.readLatest(['k'])).finally(() => response.setHeader('Connection', 'close').end())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')

  for (let round = 0; round < 10; round++) {
    const before = onPrimary()
    await during(job)
    const afterJob = onPrimary()
    await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).then(response => response.text())

    expect(afterJob).toBeGreaterThan(before)
    expect(onPrimary()).toBe(afterJob)
  }
})

test.each([
  [300, 30],
  [300, 100],
  [300, 250],
  [60, 100],
])('a dry run predicts where a read of %i ms runs at %i ms of lag, among cheap ones', async (durationMs, lagMs) => {
  const offloadedReports = async (useReplicas: boolean) => {
    const { db, statement, repeat, browse } = await worldAt(lagMs, { useReplicas, name: String(useReplicas) })
    const report = statement(durationMs)
    await repeat(5, report)

    const reasons = []
    while (reasons.length < 10) {
      await browse(3)
      const session = db.session()
      await repeat(1, () => report(session))
      reasons.push(session.lastOutcome?.reason)
    }
    return reasons.filter(reason => reason !== 'behind').length
  }

  const expected = lagMs < durationMs / 2 ? 10 : 0
  for (const useReplicas of [true, false])
    expect(Math.abs((await offloadedReports(useReplicas)) - expected)).toBeLessThanOrEqual(1)
})
