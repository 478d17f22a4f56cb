/** What the rule costs, and when it yields, in virtual time. `test/rules/request-order` has each path on real servers. */

import { describe, expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import type { ReadOptions, SimulatedSession } from '../../../proof/simulated/simulated-session.ts'
import { sendRead } from '../../../proof/simulated/statements.ts'
import { simulatedWorld } from '../../../test/engines/simulated-world.ts'
import { fastest } from '../../core/routing/fastest.ts'
import { defineRung, rulesOf } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { notReady } from '../strategies/degrade.ts'
import { replica } from '../strategies/replica.ts'
import { singleReplica } from '../strategies/single-replica.ts'

const ALONE = [{ id: 'a' }, { id: 'b' }]
const BALANCED = [{ id: 'a' }, { id: 'reader', balanced: true }]
const HOUR_MS = 3_600_000
const WITHOUT_TIMEOUTS = { nodes: ALONE, connectTimeoutMs: HOUR_MS, statementTimeoutMs: HOUR_MS }

/** The primary is `a`. */
async function newWorld(config: Partial<SimulatedDatabaseConfig> = { nodes: ALONE }) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  cluster.balance('reader', ['b', 'c'])
  const own = { from: 'web', clock: simulation.clock('web'), secret: 'a secret for simulated tokens', logger: { warn() {} } }
  const db = await during(() => simulatedDatabase(cluster, { ...own, ...config }))
  const queries = vi.spyOn(db.core.executor.targetOf(db.core.cluster.node('a')), 'latest')

  let newest = 0
  const write = () => during(() => db.write([['k', String(++newest)]]))
  const request = (token?: string, facts = { isOver: false }) =>
    db.session(token, { request: Object.assign(facts, { mayWrite: false, hasCredentials: false }) })
  async function read(session: SimulatedSession, options?: ReadOptions) {
    const [row] = await during(() => session.read(['k'], options))
    return { value: Number(row?.value), ...session.lastOutcome }
  }

  /** A request that has read the value 2 on the primary. The replicas have its user's write now, but are paused at 1. */
  async function pageFromPrimary(first?: ReadOptions, facts?: { isOver: boolean }) {
    await write()
    await pass(1_000)
    for (const id of ['b', 'c']) cluster.pauseReplay(id)
    await write()
    const page = request(undefined, facts)
    expect(await read(page, first ?? { ladder: [...singleReplica('a', 0), primary()] })).toMatchObject({ node: 'a', value: 2 })
    return page
  }
  return { cluster, db, during, pass, queries, write, request, read, pageFromPrimary }
}

describe.each([
  ['b', ALONE],
  ['reader', BALANCED],
])('a request that has read on the primary, beside %s,', (node, nodes) => {
  test('stays there, queries its position once and for one wait, and gets no token for that', async () => {
    const { db, queries, request, read, write, pageFromPrimary } = await newWorld({ nodes })
    const page = await pageFromPrimary()

    for (let value = 2; value < 12; value++) {
      expect(await read(page.fork())).toMatchObject({ node: 'a', value, reason: 'behind', guarantee: 'read-your-writes' })
      expect(await read(page)).toMatchObject({ value })
      await write()
    }

    expect(queries.mock.calls.length).toBeLessThanOrEqual(2)
    expect([page.changed, page.history]).toEqual([false, db.session().history])
    expect(await read(request(page.token()))).toMatchObject({ node, value: 1 })
  })

  test('returns when the replica has caught up, and then sends no more position queries', async () => {
    const { cluster, queries, pass, read, write, pageFromPrimary } = await newWorld({ nodes })
    const page = await pageFromPrimary()
    for (const id of ['b', 'c']) cluster.resumeReplay(id)
    await pass(1_000)

    for (let i = 0; i < 5; i++) {
      expect(await read(page)).toMatchObject({ node })
      await write()
    }
    expect(queries).toHaveBeenCalledTimes(1)
  })
})

test('a long request leaves the primary under steady writes', async () => {
  const { cluster, pass, request, read, write } = await newWorld()
  cluster.delayReplay('b', 40)
  const page = request()
  await write()
  let last = await read(page, { ladder: [...singleReplica('a', 0), primary()] })

  for (let i = 0; i < 200; i++) {
    await write()
    const next = await read(page)
    expect(next.value).toBeGreaterThanOrEqual(last.value)
    last = next
    await pass(10)
  }
  expect(last.node).toBe('b')
})

describe('under steady writes, with the first read on the primary,', () => {
  async function busyWorld(lagMs: number, useReplicas = true) {
    const world = await newWorld({ nodes: ALONE, useReplicas })
    const { cluster, db, during, pass, request, read } = world
    const writeAs = (session: SimulatedSession) => during(() => session.write([['k', '1']]))
    cluster.delayReplay('b', lagMs)
    for (let i = 0; i < 100; i++) await writeAs(db.session()).then(() => pass(10))

    const author = db.session()
    await writeAs(author)
    const page = request(author.token())

    async function readPage(reads: number, pauseMs = 10) {
      const outcomes = []
      while (outcomes.length < reads) {
        await writeAs(db.session())
        outcomes.push(await read(page))
        await pass(pauseMs)
      }
      expect(outcomes[0]).toMatchObject({ reason: 'behind' })
      return outcomes
    }
    return { ...world, page, readPage }
  }

  test.each([
    ['returns to a replica that lags by 30 ms', true, undefined],
    ['would return, according to a dry run', false, 'replicas-off'],
  ])('a page of 30 reads %s', async (_, useReplicas, reason) => {
    const { readPage } = await busyWorld(30, useReplicas)

    const outcomes = await readPage(30)

    expect(outcomes.slice(8).map(each => each.reason)).toEqual(Array(22).fill(reason))
  })

  test('a page of four reads does not wait, although it outlasts the lag', async () => {
    const { readPage } = await busyWorld(30)

    for (const { waitedMs } of await readPage(4, 25)) expect(waitedMs).toBe(0)
  })

  test.each([150, 600, 1_500])('a page of five reads does not wait because of pauses of %i ms', async pauseMs => {
    const { db, during, pass, page, read } = await busyWorld(400)

    for (let reads = 0; reads < 5; reads++) {
      expect(await read(page)).toMatchObject({ node: 'a', waitedMs: 0 })
      for (let ms = 0; ms < pauseMs; ms += 50) await pass(50).then(() => during(() => db.session().write([['k', '1']])))
    }
  })

  test('a request that keeps reading between long pauses returns to the replica', async () => {
    const { readPage } = await busyWorld(400)

    expect((await readPage(8, 150)).at(-1)).toMatchObject({ node: 'b' })
  })

  test('an estimate of the lag that drops does not make the wait too short', async () => {
    const { db, during, pass, page, read, readPage } = await busyWorld(300)
    await readPage(4, 150)

    const waits = []
    for (let reads = 0; reads < 4; reads++) {
      await during(() => db.session().write([['k', '1']]))
      Object.assign(db.core.cluster.node('b').replay, { lagMs: 50, rate: undefined })
      const { node, waitedMs } = await read(page)
      if (waitedMs! > 50) waits.push(node)
      await pass(150)
    }

    expect(waits).toEqual(['b'])
  })

  test('one call to another service does not make a page of eight reads wait', async () => {
    const { db, during, pass, page, read, readPage } = await busyWorld(400)
    await readPage(7)
    for (let ms = 0; ms < 1_500; ms += 50) await pass(50).then(() => during(() => db.session().write([['k', '1']])))

    expect((await read(page)).waitedMs).toBe(0)
  })

  test('no read waits while the primary streams rows to the request', async () => {
    const { db, page, read, readPage } = await busyWorld(300)
    await read(page)
    const node = db.core.cluster.node('a')
    db.core.executor.callers.stream(page.family.requestBookmark, { node, incarnation: node.incarnation }, new Promise(() => {}))

    for (const outcome of await readPage(100, 30)) expect(outcome).toMatchObject({ node: 'a', waitedMs: 0 })
  })
})

test('a request whose replica fails does not move to an older one', async () => {
  const { cluster, queries, pass, request, read, write } = await newWorld({})
  await write()
  await pass(1_000)
  cluster.pauseReplay('c')
  await write()
  await pass(500)
  const page = request()
  expect(await read(page, { ladder: [...singleReplica('b', 0), primary()] })).toMatchObject({ node: 'b', value: 2 })

  cluster.crash('b')

  expect(await read(page)).toMatchObject({ node: 'a', value: 2 })
  expect(queries.mock.calls.length).toBeLessThanOrEqual(1)
})

test('between two lagging replicas, a request stays on its own one rather than end up on the primary', async () => {
  const { cluster, pass, request, read, write } = await newWorld({})
  await write()
  await pass(1_000)
  cluster.pauseReplay('c')
  await write()
  await pass(1_000)
  cluster.pauseReplay('b')
  await write()
  await pass(3_000)
  const page = request()
  expect(await read(page, { ladder: singleReplica('c', 0) })).toMatchObject({ node: 'c' })

  expect(
    await read(page, { ladder: [defineRung({ ...rulesOf(replica({ maxLagMs: 1_000 })), stuckMs: 60_000 }), primary()] }),
  ).toMatchObject({
    node: 'c',
  })
})

test.each([
  ['its first read has requested the primary', { ladder: [primary()] }, undefined],
  ['its first read is scoped', { scope: 'k', ladder: [...singleReplica('a', 0), primary()] }, undefined],
  ['its later read is scoped', undefined, { scope: 'k' }],
  ['the ladder of its later read omits the primary', undefined, { ladder: [replica()] }],
])('a request keeps the replica if %s', async (_, first, later) => {
  const { read, pageFromPrimary } = await newWorld()
  expect(await read(await pageFromPrimary(first), later)).toMatchObject({ node: 'b', value: 1 })
})

test('a subrequest in the same process shares the order of the outer request', async () => {
  const { request, read, pageFromPrimary } = await newWorld()
  const inner = request()
  inner.nestIn(await pageFromPrimary())

  expect(await read(inner)).toMatchObject({ node: 'a', value: 2 })
})

test('a session that outlives its request is not bound', async () => {
  const { read, pageFromPrimary } = await newWorld()
  const facts = { isOver: false }
  const socket = await pageFromPrimary(undefined, facts)
  facts.isOver = true
  socket.setGuarantee('read-your-writes')

  expect(await read(socket)).toMatchObject({ node: 'b', value: 1 })
})

describe('no read fails for the rule', () => {
  test.each([
    ['has just crashed', 'crash', 0],
    ['is known to be down', 'crash', 5_000],
    ['is known to be silent', 'freeze', 5_000],
  ] as const)('if the primary %s', async (_, fault, ms) => {
    const { cluster, pass, read, pageFromPrimary } = await newWorld()
    const page = await pageFromPrimary()
    await read(page)
    cluster[fault]('a')
    await pass(ms)

    expect(await read(page)).toMatchObject({ node: 'b', value: 1, possiblyLost: false })
  })

  test('if the primary has just gone silent, so that reads wait for its answer or for a connection', async () => {
    const { cluster, during, read, pageFromPrimary } = await newWorld(WITHOUT_TIMEOUTS)
    const page = await pageFromPrimary()
    await read(page)
    cluster.freeze('a')

    const reads = await during(() => Promise.all(Array.from({ length: 8 }, () => page.read(['k']))))

    expect(reads).toMatchObject(Array(8).fill([{ value: '1' }]))
  })

  test.each(['freeze', 'crash'] as const)(
    'after a %s of the primary, if a balanced address has missed only the raised fence',
    async fault => {
      const { cluster, during, pass, pageFromPrimary } = await newWorld({ ...WITHOUT_TIMEOUTS, nodes: BALANCED })
      const page = await pageFromPrimary()
      cluster.server('a').readDelayMs = 3_000
      const reading = page.read(['k'])
      await pass(200)
      cluster[fault]('a')

      expect(await during(() => reading)).toMatchObject([{ value: '1' }])
    },
  )

  test('if the primary is silent for a while, and no replica can take the read back', async () => {
    const ladder = [replica(), primary(), notReady()]
    const { cluster, during, pass, read, pageFromPrimary } = await newWorld({ ...WITHOUT_TIMEOUTS, ladder })
    const page = await pageFromPrimary()
    await read(page)
    cluster.freeze('a')
    const reading = page.read(['k'])
    await pass(10)
    cluster.crash('b')
    await pass(3_000)

    cluster.thaw('a')

    expect(await during(() => reading)).toMatchObject([{ value: '2' }])
  })

  test('if the primary dies while reads queue for it', async () => {
    const { cluster, during, pass, pageFromPrimary } = await newWorld({ nodes: ALONE, ladder: [fastest({ maxInFlight: 2 })] })
    const page = await pageFromPrimary()
    cluster.server('a').readDelayMs = 3_000
    const reads = Promise.all(Array.from({ length: 8 }, () => page.read(['k'])))
    await pass(100)

    cluster.crash('a')

    // The first read has its answer already.
    expect((await during(() => reads)).slice(1)).toMatchObject(Array(7).fill([{ value: '1' }]))
  })

  test("if a job's reads exceed the limit for the primary, just after it has waited for a replica in vain", async () => {
    const { cluster, db, during, write } = await newWorld({ nodes: ALONE, ladder: [fastest({ maxInFlight: 2 })] })
    const { executor } = db.core
    const job = db.session()
    const readPool = (options?: object) =>
      executor.read(job, { side: 'replica', ...options }, (lease, node, form) =>
        sendRead({ lease, target: executor.targetOf(node), signal: undefined }, ['k'], form),
      )
    cluster.pauseReplay('b')
    await write()
    await during(() => readPool({ ladder: [...singleReplica('a', 0), primary()] }))
    await during(() => readPool())
    expect(job.lastOutcome).toMatchObject({ node: 'a', reason: 'behind' })

    cluster.server('a').readDelayMs = 3_000
    const reads = Promise.all(Array.from({ length: 20 }, () => readPool()))
    cluster.resumeReplay('b')

    expect(await during(() => reads)).toMatchObject(Array(20).fill([{ value: '1' }]))
  })
})

describe('after one read of the read pool has moved to the primary,', () => {
  async function movedJob(config: Partial<SimulatedDatabaseConfig>, lagMs: number) {
    const world = await newWorld({ ...WITHOUT_TIMEOUTS, ...config })
    const { executor } = world.db.core
    async function readPool(options?: object) {
      let served: string | undefined
      const [row] = await executor.read('eventual', { side: 'replica', ...options }, (lease, node, form) => {
        served = node.id
        return sendRead({ lease, target: executor.targetOf(node), signal: undefined }, ['k'], form)
      })
      return { node: served, value: Number(row?.value) }
    }

    world.cluster.delayReplay('b', lagMs)
    for (let step = 0; step < 125; step++) await world.write().then(() => world.pass(200))
    await world.write()
    const moved = await world.during(() => readPool({ ladder: [...singleReplica('a', 0), primary()] }))
    expect(moved.node).toBe('a')
    return { ...world, readPool, moved }
  }

  test.each([8_000, 20_000])('the reads return in order to a replica that lags by %i ms', async lagMs => {
    const { during, pass, write, readPool, moved } = await movedJob({}, lagMs)

    const reads = [moved]
    for (let step = 0; step < 50; step++) {
      await write()
      reads.push(await during(() => readPool()))
      await pass(200)
    }

    const values = reads.map(({ value }) => value)
    expect(values).toEqual(values.toSorted((a, b) => a - b))
    expect(reads.slice(-25).map(({ node }) => node)).toEqual(Array(25).fill('b'))
  })

  test.each([
    [10_000, 100],
    [6_000, 4_000],
  ])("the job's pause of %i ms counts towards the wait for the replica", async (pauseMs, maxWaitMs) => {
    const { db, during, pass, write, readPool, moved } = await movedJob({}, 8_000)
    for (let pausedMs = 0; pausedMs < pauseMs; pausedMs += 200) await write().then(() => pass(200))

    const startedAt = db.core.executor.clock.now()
    const next = await during(() => readPool())

    expect(db.core.executor.clock.now() - startedAt).toBeLessThan(maxWaitMs)
    expect(next.node).toBe('b')
    expect(next.value).toBeGreaterThanOrEqual(moved.value)
  })

  test('a long wait is logged with its remedy', async () => {
    const lines: string[] = []
    const { during, readPool } = await movedJob({ logger: { warn: line => lines.push(line) } }, 8_000)
    await during(() => readPool())

    expect(lines.filter(line => line.includes('has waited'))).toEqual([expect.stringContaining('tidemark: replica')])
  })

  test('no read waits long for a replica that has stopped', async () => {
    const { db, cluster, during, pass, readPool } = await movedJob({}, 8_000)
    cluster.pauseReplay('b')
    await pass(3_000)

    const startedAt = db.core.executor.clock.now()
    expect(await during(() => readPool())).toMatchObject({ node: 'a' })
    expect(db.core.executor.clock.now() - startedAt).toBeLessThan(5_100)
  })

  test.each([
    ['maxInFlight fails no read', {}, false],
    ['turnMs still does', { turnMs: 10_000 }, true],
  ])('%s while the replica is paused', async (_name, options, fails) => {
    const { cluster, during, readPool } = await movedJob({ ladder: [fastest({ maxInFlight: 2, ...options })] }, 1_000)
    cluster.pauseReplay('b')
    cluster.server('a').readDelayMs = 1_500

    const ends = await during(() => Promise.allSettled(Array.from({ length: 20 }, () => readPool())))
    expect(ends.some(({ status }) => status === 'rejected')).toBe(fails)
  })
})

test("one failed connection attempt does not end a request's order", async () => {
  const { cluster, db, during, pass, pageFromPrimary } = await newWorld(WITHOUT_TIMEOUTS)
  const page = await pageFromPrimary()
  cluster.server('a').readDelayMs = 3_000
  const reading = page.read(['k'])
  await pass(200)

  db.core.cluster.lose(db.core.cluster.node('a'), { reason: 'ECONNRESET' })

  expect(await during(() => reading)).toMatchObject([{ value: '2' }])
})

test('a dry run predicts the reads that stay on the primary, and those that return', async () => {
  const { cluster, db, queries, during, pass, request, read, write } = await newWorld({ nodes: ALONE, useReplicas: false })
  const author = db.session()
  cluster.delayReplay('b', 2_000)
  await during(() => author.write([['own', '1']]))
  await pass(1_500)
  await write()
  const page = request(author.token())
  expect(await read(page)).toMatchObject({ reason: 'behind' })
  await pass(1_000)

  expect(await read(request(author.token()))).toMatchObject({ reason: 'replicas-off' })
  expect(await read(page)).toMatchObject({ reason: 'behind' })
  await pass(3_000)
  expect(await read(page)).toMatchObject({ reason: 'replicas-off' })
  expect(queries).not.toHaveBeenCalled()
})
