/** An overloaded replica, in virtual time. `a` is the primary. Each pool has ten connections. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import { readInHalves, simulatedWorld } from '../../../test/engines/simulated-world.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { fastest } from '../routing/fastest.ts'

async function opened(readMs: Record<string, number>, options: Partial<SimulatedDatabaseConfig> = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const log: string[] = []
  const db = await during(() =>
    simulatedDatabase(cluster, {
      from: 'router',
      clock: simulation.clock('router'),
      secret: 'a secret for simulated tokens',
      nodes: Object.keys(readMs).map(id => ({ id })),
      logger: { warn: line => log.push(line) },
      connectTimeoutMs: 50_000,
      ...options,
    }),
  )
  for (const [id, ms] of Object.entries(readMs)) cluster.server(id).readDelayMs = ms
  db.core.cluster.node('a').connectionsFor = () => options.maxConnections ?? 10
  const timed = async (work: () => Promise<unknown>) => {
    const startedAt = simulation.now()
    await work()
    return simulation.now() - startedAt
  }
  /** Sends `count` reads, whether or not earlier ones have ended. */
  const send = (count: number, everyMs: number, sessionOf = () => db.session()) =>
    Promise.all(
      Array.from({ length: count }, async (_, index) => {
        await simulation.sleep(index * everyMs)
        const session = sessionOf()
        return { tookMs: await timed(() => session.read(['k'])), ...session.lastOutcome! }
      }),
    )
  const reads = (...args: Parameters<typeof send>) => during(() => send(...args))
  return { cluster, db, log, during, pass, timed, send, reads }
}

const shareOf = (id: string, reads: readonly { node: string }[]) => reads.filter(({ node }) => node === id).length / reads.length
const longest = (reads: readonly { tookMs: number }[]) => Math.max(...reads.map(({ tookMs }) => tookMs))

test.each([1, 20, 80])('a healthy replica keeps every read of repeated bursts of 200, at %i ms a read', async ms => {
  const { reads, log } = await opened({ a: 0, b: ms })
  for (let burst = 0; burst < 5; burst++) expect(shareOf('b', await reads(200, 0))).toBe(1)
  expect(log).toEqual([])
})

test('a slow replica keeps the reads that it has room for, the others wait only briefly, and it gets all back', async () => {
  const { cluster, reads, log } = await opened({ a: 0, b: 500 })
  const late = (await reads(400, 25)).slice(200, 320)
  expect(longest(late)).toBeLessThan(1_000)
  expect(shareOf('b', late)).toBeGreaterThan(0.45)
  expect(new Set(late.map(({ reason }) => reason))).toEqual(new Set([undefined, 'replica-overloaded']))
  expect(log).toEqual([expect.stringContaining('b is overloaded')])
  cluster.server('b').readDelayMs = 0
  await reads(100, 25)
  expect(shareOf('b', await reads(200, 0))).toBe(1)
})

test('while an overload lasts, most reads do not queue before they move', async () => {
  const { reads } = await opened({ a: 0, b: 200 })

  const late = (await reads(2_000, 6)).slice(500)

  expect(late.filter(({ tookMs }) => tookMs < 50).length / late.length).toBeGreaterThan(0.55)
  expect(shareOf('b', late)).toBeGreaterThan(0.25)
})

test('after a stall, a replica gets all reads back although its pool is always full', async () => {
  const { cluster, during, send } = await opened({ a: 50, b: 2_000 })
  void cluster.simulation.sleep(1_500).then(() => {
    cluster.server('b').readDelayMs = 50
  })
  const busyClient = async () => {
    const served = []
    while (served.length < 120) served.push(...(await send(1, 0)))
    return served
  }

  const clients = await during(() => Promise.all(Array.from({ length: 30 }, busyClient)))

  const lastReads = clients.flatMap(served => served.slice(-20))
  expect(shareOf('a', clients.flat())).toBeGreaterThan(0)
  expect(shareOf('b', lastReads)).toBe(1)
})

test('an idle pool ends the overload, so the next burst stays', async () => {
  const { cluster, reads } = await opened({ a: 0, b: 1_500 })
  expect(shareOf('a', await reads(11, 0))).toBeGreaterThan(0)

  cluster.server('b').readDelayMs = 300

  expect(shareOf('b', await reads(30, 0))).toBe(1)
})

test("during an overload, a page's parallel reads do not all follow the first one to a slow primary", async () => {
  const { cluster, db, send, reads, pass } = await opened({ a: 300, b: 1_500 })
  const stalled = send(11, 0)
  await pass(1_400)
  cluster.server('b').readDelayMs = 20

  const page = db.session()
  const all = await reads(60, 0, () => page)

  expect(shareOf('a', await stalled)).toBeGreaterThan(0)
  expect(longest(all)).toBeLessThan(1_000)
})

test('quick reads that come faster than the replica serves them wait about a second', async () => {
  const { reads } = await opened({ a: 0, b: 50 })
  const all = await reads(3_000, 2)
  expect(longest(all.slice(0, 2_400))).toBeLessThan(1_300)
  // The replica can serve 200 of the 500 reads per second.
  expect(shareOf('b', all)).toBeCloseTo(0.4, 1)
})

test('a request does not return to the overloaded replica that it has left', async () => {
  const { db, send, reads, during } = await opened({ a: 0, b: 3_000 })
  const page = db.session()
  await during(() => Promise.all([send(10, 0), send(1, 0, () => page)]))

  expect(await reads(1, 0, () => page)).toMatchObject([{ node: 'a', reason: 'replica-overloaded' }])
  expect(await reads(1, 0)).toMatchObject([{ node: 'b' }])
})

/** Sends 40 timed reads per second, as the proxy does. The statements take turns. */
async function timedReads(statements: readonly string[], msOf: (node: string, statement: string, index: number) => number) {
  const { cluster, db, during, log } = await opened({ a: 0, b: 0 }, { maxConnections: 100 })
  const read = async (_: unknown, index: number) => {
    const statement = statements[index % statements.length] ?? ''
    await cluster.simulation.sleep(index * 25)
    const run = (node: string) => cluster.simulation.sleep(msOf(node, statement, index))
    return { statement, node: await readInHalves(db, db.session(), run, statement) }
  }
  return { all: await during(() => Promise.all(Array.from({ length: 600 }, read))), log }
}

test('timed reads: only the statement that gains leaves, and only until the replica has recovered', async () => {
  const { all, log } = await timedReads(['page', 'report'], (node, statement, index) =>
    statement === 'report' || (node === 'b' && index < 300) ? 500 : 1,
  )
  const during = (name: string) => all.slice(150, 300).filter(({ statement }) => statement === name)

  expect(shareOf('a', during('page'))).toBeGreaterThan(0.8)
  expect(shareOf('a', during('report'))).toBeLessThan(0.05)
  expect(shareOf('a', all.slice(450))).toBeLessThan(0.05)
  expect(log).toEqual([expect.stringContaining('b is overloaded')])
})

test('timed reads: many different reports share a few probes', async () => {
  const { all } = await timedReads(
    Array.from({ length: 60 }, (_, index) => `report ${index}`),
    () => 500,
  )
  expect(shareOf('a', all)).toBeLessThan(0.02)
})

test('moved reads never queue for the primary, and leave a connection to writes', async () => {
  const { db, send, during, pass, timed } = await opened({ a: 200, b: 1_000 })
  const flood = send(800, 10)
  await pass(3_000)
  for (let write = 0; write < 30; write++) {
    expect(db.status()[0]!.inFlight).toBeLessThan(10)
    expect(await during(() => timed(() => db.write([['other', '1']])))).toBeLessThan(20)
    await pass(130)
  }
  const all = await during(() => flood)
  expect(shareOf('a', all)).toBeGreaterThan(0.5)
  expect(all.filter(({ waitedMs }) => waitedMs > 0)).toEqual([])
})

test('reads outwait the limit for connecting while the replica serves, rather than queue for a full primary', async () => {
  const { reads } = await opened({ a: 1_000, b: 1_000 }, { connectTimeoutMs: 5_000 })
  const all = await reads(400, 10)
  expect(longest(all)).toBeGreaterThan(15_000)
  expect(new Set(all.map(({ reason }) => reason))).toEqual(new Set([undefined, 'replica-overloaded']))
  expect(shareOf('b', all)).toBeGreaterThan(0.5)
})

test('the limit for connecting ends the wait if the replica frees no connection, or if the ladder sheds load', async () => {
  const standing = await opened({ a: 1_000, b: 20_000 }, { connectTimeoutMs: 5_000, statementTimeoutMs: 50_000 })
  expect((await standing.reads(70, 0)).at(-1)).toMatchObject({ node: 'a', reason: 'replica-failed' })
  const shedding = await opened({ a: 1_000, b: 1_000 }, { connectTimeoutMs: 5_000, ladder: [fastest({ turnMs: 0 })] })
  await expect(shedding.reads(400, 10)).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
})

test.each([
  ['has', 'c', 'a'],
  ['lacks', 'a', 'c'],
])('if another replica %s the write, the reads move to %s', async (has, taker, spared) => {
  const { cluster, db, reads, during, pass } = await opened({ a: 0, b: 4_000, c: 0 })
  const author = db.session()
  cluster.pauseReplay('c')
  await during(() => author.write([['k', '1']]))
  await pass(2_000)
  if (has === 'has') void cluster.simulation.sleep(50).then(() => cluster.resumeReplay('c'))
  const all = await reads(20, 0, () => author.fork())
  expect(shareOf('b', all)).toBe(0.5)
  expect(shareOf(taker, all)).toBe(0.5)
  expect(shareOf(spared, all)).toBe(0)
})

test('a ladder without the primary keeps its reads on the replica', async () => {
  const { reads } = await opened({ a: 0, b: 500 }, { ladder: [replica()] })
  expect(shareOf('b', await reads(200, 25))).toBe(1)
})

test('a read that has given up on a full replica is served there after its promotion', async () => {
  const { cluster, send, during, pass } = await opened({ a: 0, b: 4_000 }, { connectTimeoutMs: 3_000 })
  cluster.freeze('a')
  await pass(3_000)
  const all = send(11, 0)
  await pass(3_500)
  cluster.promote('b')
  expect(shareOf('b', await during(() => all))).toBe(1)
})

test('a burst stays on a distant replica while the first connections open', async () => {
  const { cluster, reads, log } = await opened({ a: 0, b: 0 })
  cluster.delay('b', 'router', 280)
  const all = await reads(20, 0)
  expect(longest(all)).toBeGreaterThan(2_000)
  expect(shareOf('b', all)).toBe(1)
  expect(log).toEqual([])
})
