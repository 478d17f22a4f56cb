/** In-sync replicas on virtual time. The primary is `a`, and the replicas are `b` and `c`. */
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { SimulatedNode } from '../../proof/simulated/simulated-node.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { LEASE_MS } from '../../src/modes/commit-wait/entry.ts'
import { ReplicaChoice } from '../../src/modes/commit-wait/replica-choice.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { simulatedRegions } from '../engines/simulated-regions.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const SETTLED_MS = LEASE_MS + 300
let names = 0

function stage(shared: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during, pass } = world
  let last: string | null = null

  async function start(from: string, ids = 'abc', config: Partial<SimulatedDatabaseConfig> = {}) {
    const lines: string[] = []
    const logger = { warn: (line: string) => lines.push(line), info: (line: string) => lines.push(line) }
    const clock = simulation.clock(from)
    const own = { from, clock, logger, name: `in sync ${names++}`, nodes: [...ids].map(id => ({ id })), secret: 'x'.repeat(16) }
    const db = await during(() => simulatedDatabase(cluster, { ...own, guarantee: 'commit-wait', ...shared, ...config }))
    /** Resolves to the time for which the write was held. */
    const write = () =>
      during(async () => {
        const session = db.session()
        last = String(Number(last) + 1)
        await session.write([['k', last]])
        return session.lastWrite!.waitedMs
      })
    /** Must see the last write of any process. */
    const read = (options = {}) =>
      during(async () => {
        const session = db.session()
        expect((await session.read(['k'], options))[0]!.value).toBe(last)
        return session.lastOutcome!
      })
    const outOfSync = () => Object.fromEntries(db.core.status().map(({ node, outOfSync }) => [node, outOfSync?.reason]))
    return { core: db.core, session: () => db.session(), clock, lines, write, read, outOfSync }
  }
  type Process = Awaited<ReturnType<typeof start>>

  async function work(ms: number, writer: Process, reader: Process) {
    const [holds, nodes] = [[] as number[], new Set<string>()]
    for (const end = simulation.now() + ms; simulation.now() < end; await pass(50)) {
      holds.push(await writer.write())
      nodes.add((await reader.read()).node).add((await reader.read()).node)
    }
    return { heldMs: Math.max(...holds), nodes: [...nodes].sort().join('') }
  }

  /** Keeps the process's looks from the primary, until the returned function is called. */
  function delayLooks({ core }: Process): () => void {
    let release = () => {}
    const released = new Promise<void>(resolve => (release = resolve))
    const show = core.nodes[0]!.showEntry.bind(core.nodes[0])
    vi.spyOn(core.nodes[0]!, 'showEntry').mockImplementation((...all) => released.then(() => show(...all)))
    return release
  }
  return { ...world, start, work, delayLooks }
}

/** Entries name only their process's own replicas, as an older release's do. Returns the function that ends this. */
function ignoreOtherReaders(): () => void {
  const { entry } = ReplicaChoice.prototype
  const spy = vi.spyOn(ReplicaChoice.prototype, 'entry').mockImplementation(function (this: ReplicaChoice) {
    return entry.call(this, [])
  })
  return () => spy.mockRestore()
}

const quick = expect.toSatisfy((ms: number) => ms < 20)
const wholeBound = expect.closeTo(105, -0.5)

test.each([
  ['with one server', 'a', {}],
  ['in a dry run', 'ab', { useReplicas: false }],
])("%s, a new process's write is held only until its entry is one bound old", async (_name, ids, config) => {
  const { pass, start } = stage({ commitWaitMs: 1_000, ...config })
  const writer = await start('writer', ids)
  await pass(800)

  expect(await writer.write()).toSatisfy((ms: number) => ms > 100 && ms <= 250)
  expect(await writer.write()).toEqual(quick)
})

describe('a replica stops costing writes, and returns by itself', () => {
  test.each([
    ['crash', 'restart', 'unusable'],
    ['freeze', 'thaw', 'unusable'],
    ['pauseReplay', 'resumeReplay', 'lagging'],
  ] as const)('%s', async (fault, repair, reason) => {
    const { cluster, pass, start, work } = stage()
    const [writer, reader] = [await start('writer'), await start('reader')]
    expect(await work(SETTLED_MS, writer, reader)).toEqual({ heldMs: quick, nodes: 'bc' })
    cluster[fault]('c')
    expect((await work(3_200, writer, writer)).heldMs).toEqual(wholeBound)
    expect(await work(5_000, writer, reader)).toEqual({ heldMs: quick, nodes: 'b' })
    expect(writer.outOfSync()).toEqual({ c: reason })
    cluster[repair]('c')
    await work(6_000, writer, reader)
    expect(await work(500, writer, reader)).toEqual({ heldMs: quick, nodes: 'bc' })
    for (let second = 0; second < 30; second++) await writer.read().then(() => pass(1_000))
    expect(writer.lines.filter(line => line.includes('sync'))).toEqual([
      expect.stringMatching(/c is out of sync, because .* Writes stop waiting/),
      expect.stringMatching(/c is in sync again/),
    ])
  })

  test('the old primary after a failover', async () => {
    const { cluster, pass, start, work } = stage()
    const [writer, reader] = [await start('writer'), await start('reader')]
    cluster.crash('a')
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(3_000)
    expect(await work(500, writer, reader)).toEqual({ heldMs: quick, nodes: 'c' })
  })

  test('after each of many stalls, also if it is late for a moment in between', async () => {
    const { cluster, start, work } = stage()
    const db = await start('writer', 'ab')
    const stall = async (ms: number) => {
      cluster.pauseReplay('b')
      await work(ms, db, db)
      cluster.resumeReplay('b')
    }
    for (let round = 0; round < 4; round++) {
      await stall(1_500)
      expect(db.outOfSync()).toEqual({ b: 'lagging' })
      await work(2_000, db, db)
      await stall(300)
      await work(1_500, db, db)
      expect(db.outOfSync()).toEqual({})
    }
  })

  test('replicas that stay beyond the bound stay out, and replicas within it stay in', async () => {
    const { cluster, start, work } = stage()
    const db = await start('writer')
    for (const id of 'bc') cluster.delayReplay(id, 80)
    await work(3_000, db, db)
    expect(db.lines).toEqual([])
    for (const id of 'bc') cluster.delayReplay(id, 130)
    await work(3_200, db, db)
    expect(await work(10_000, db, db)).toEqual({ heldMs: quick, nodes: 'a' })
  })
})

describe('the log of a quiet site', () => {
  const LAGS = expect.stringMatching(/b is out of sync, because it lags/)

  async function quietSite() {
    const { cluster, pass, start } = stage()
    const [writer, reader] = [await start('writer', 'ab'), await start('reader', 'ab')]
    const writeThrice = async (lagMs: number, pauseSeconds: number) => {
      cluster.delayReplay('b', lagMs)
      for (let second = 0; second < 3 * pauseSeconds; second++) {
        if (second % pauseSeconds === 0) await writer.write()
        await writer.read()
        await reader.read()
        await pass(1_000)
      }
    }
    const linesOf = ({ lines }: typeof writer) => lines.filter(line => line.includes('sync'))
    return { writeThrice, ofWriter: () => linesOf(writer), ofReader: () => linesOf(reader) }
  }

  test.each([8, 60])('has one warning for a steady lag, with a write every %i s', async pauseSeconds => {
    const { writeThrice, ofWriter } = await quietSite()
    await writeThrice(2_000, pauseSeconds)
    expect(ofWriter()).toEqual([LAGS])
  })

  test('has one warning in a process that only reads', async () => {
    const { writeThrice, ofReader } = await quietSite()
    await writeThrice(10_000, 60)
    expect(ofReader().filter(line => line.includes('out of sync'))).toHaveLength(1)
  })

  test('names the lag in a process that only reads, and blames no other process', async () => {
    const { writeThrice, ofReader } = await quietSite()
    await writeThrice(10_000, 3)
    await writeThrice(10_000, 3)
    expect(ofReader()).toEqual([LAGS])
  })

  test('reports the end of the lag, and then a new one', async () => {
    const { writeThrice, ofWriter } = await quietSite()
    for (const lagMs of [2_000, 0, 2_000]) await writeThrice(lagMs, 12)
    expect(ofWriter()).toEqual([LAGS, expect.stringMatching(/b is in sync again/), LAGS])
  })
})

test('a process that is cut off from a replica pays the bound, and the others keep the replica', async () => {
  const { cluster, start, work } = stage()
  const [writer, reader] = [await start('writer'), await start('reader')]
  cluster.cut('writer', 'c')
  await work(7_000, writer, reader)
  expect(await work(1_000, writer, reader)).toEqual({ heldMs: wholeBound, nodes: 'bc' })
  expect(writer.lines).toContainEqual(expect.stringContaining('other processes still read from it'))
})

describe('a process that has never seen a replica', () => {
  test.each([
    ['does not list it', 'a'],
    ['cannot reach it', 'ab'],
  ])('pays the bound alone if it %s', async (_, ids) => {
    const { cluster, start, work } = stage()
    cluster.delayReplay('b', 30)
    cluster.cut('job', 'b')
    const [web, job] = [await start('web', 'ab'), await start('job', ids)]
    await work(7_500, job, web)
    expect(await work(500, job, web)).toEqual({ heldMs: wholeBound, nodes: 'b' })
    expect(await work(500, web, web)).toEqual({ heldMs: expect.closeTo(35, -1), nodes: 'b' })
    expect([web.outOfSync(), web.lines]).toEqual([{}, []])
    expect(job.lines.filter(line => line.includes('does not list or cannot reach'))).toHaveLength(1)
  })

  test.each([1, 3])('does not pay when a new process lists it, in a fleet of %i', async size => {
    const { cluster, start, work } = stage()
    cluster.delayReplay('c', 40)
    for (let more = 1; more < size; more++) await start(`old ${more}`, 'ab')
    const [old, canary] = [await start('old', 'ab'), await start('canary')]
    await work(7_500, old, canary)
    expect(await work(500, old, canary)).toEqual({ heldMs: quick, nodes: 'b' })
    expect([old.lines, canary.outOfSync()]).toEqual([[], { c: 'not-waited-for' }])
  })

  test('pays only for a lease if it starts while others keep the replica out', async () => {
    const { cluster, start, work } = stage()
    cluster.delayReplay('c', 40)
    const [, canary, late] = [await start('old', 'ab'), await start('canary'), await start('late', 'ab')]
    await work(SETTLED_MS, late, canary)
    expect(await work(500, late, canary)).toEqual({ heldMs: quick, nodes: 'b' })
  })

  test('lets it return after a stall, also beside another such process', async () => {
    const { cluster, start, work } = stage()
    const [web, job] = [await start('web', 'ab'), await start('job', 'a'), await start('other job', 'a')]
    await work(SETTLED_MS, job, web)
    cluster.pauseReplay('b')
    await work(3_000, web, web)
    expect(web.outOfSync()).toEqual({ b: 'lagging' })
    cluster.resumeReplay('b')
    await work(6_000, job, web)
    expect(web.outOfSync()).toEqual({})
  })

  test('stops paying when the replica dies, also beside another such process', async () => {
    const { cluster, start, work } = stage()
    const [web, job] = [await start('web', 'ab'), await start('job', 'a'), await start('other job', 'a')]
    await work(SETTLED_MS, job, web)
    cluster.crash('b')
    await work(4_500, job, web)
    expect((await work(500, job, web)).heldMs).toEqual(quick)
  })
})

test('a process that wakes does not wait for an incarnation that has ended meanwhile', async () => {
  const { cluster, pass, start, work } = stage()
  const [web, job] = [await start('web', 'ab'), await start('job', 'ab', { idleAfterMs: 1_000 })]
  await pass(5_000)
  cluster.crash('b')
  cluster.restart('b')
  await work(6_000, web, web)
  await job.write()
  await pass(SETTLED_MS / 4)
  expect(await job.write()).toEqual(quick)
})

test('in another region a process shows no entry, and warns of none', async () => {
  const { clusters, open, pass, read, write } = simulatedRegions(['eu', 'us'])
  const lines: string[] = []
  const config = { guarantee: 'commit-wait', logger: { warn: (line: string) => lines.push(line) } } as const
  const [eu, us] = [await open('eu', config), await open('us', config)]
  const home = eu.session()
  await write(home, 'k', 'new')
  for (const guarantee of ['read-your-writes', 'commit-wait'] as const)
    expect(await read(us.session(home.token(), { guarantee }), 'k')).toBe('new')
  await pass(SETTLED_MS)
  expect([...clusters.eu.primary!.backends].filter(({ entry }) => entry !== undefined)).toHaveLength(1)
  expect(lines).toEqual([])
})

test.each(['idle', 'frozen'])('an entry that lacks a replica keeps it out, but not when its process is %s', async how => {
  onTestFinished(ignoreOtherReaders())
  const { start, work } = stage()
  const [short, db] = [await start('short', 'ab', { idleAfterMs: how === 'idle' ? 1_000 : 60_000 }), await start('reader')]
  expect(await work(7_500, short, db)).toEqual({ heldMs: quick, nodes: expect.stringContaining('b') })
  expect(db.outOfSync()).toEqual({ c: 'not-waited-for' })
  expect(db.lines).toEqual([expect.stringContaining('another process does not wait for it')])
  if (how === 'frozen') short.clock.stallTimers(60_000)
  await work(6_500, db, db)
  expect(db.outOfSync()).toEqual({})
})

test('a replica that has a held write is not polled for it', async () => {
  const { cluster, start } = stage({ commitWaitMs: 1_000 })
  const db = await start('writer')
  const polls = db.core.nodes.map(node => vi.spyOn(node, 'probe').mock.calls)
  cluster.pauseReplay('c')
  await db.write()
  expect(polls[1]!.length).toBeLessThan(20)
  expect(polls[2]!.length).toBeGreaterThan(40)
})

describe('switched off', () => {
  test.each([{ useReplicas: false }, { ladder: [primary()] }])('writes wait only while another process reads: %#', async off => {
    const { cluster, during, start, work } = stage()
    for (const id of 'bc') cluster.delayReplay(id, 30)
    const [on, db] = [await start('on'), await start('off', 'abc', off)]
    await work(SETTLED_MS, db, on)
    expect(await work(500, db, on)).toEqual({ heldMs: expect.closeTo(35, -1), nodes: 'bc' })
    await during(() => on.core.close())
    await work(3_300, db, db)
    expect(await work(500, db, db)).toEqual({ heldMs: quick, nodes: 'a' })
    const again = await start('on again')
    await work(SETTLED_MS, db, again)
    expect((await work(500, db, again)).nodes).toBe('bc')
  })

  test('running processes switch one by one, and no read misses a write', async () => {
    const { cluster, start, work } = stage({ useReplicas: false })
    for (const id of 'bc') cluster.delayReplay(id, 30)
    const [writer, reader] = [await start('writer'), await start('reader')]
    const steps = [
      [reader, false],
      [reader, true],
      [writer, true],
      [writer, false],
      [reader, false],
    ] as const
    const seen = []
    for (const [{ core }, isOn] of steps) {
      core.switchReplicas(isOn)
      await work(3_300, writer, reader)
      seen.push(await work(500, writer, reader))
    }
    const off = { heldMs: quick, nodes: 'a' }
    const on = { heldMs: expect.closeTo(35, -1), nodes: 'bc' }
    expect(seen).toEqual([off, on, on, on, off])
  })

  test.each(['read-your-writes', 'monotonic-reads', 'latest', 'commit-wait'] as const)('the dry run of %s', async guarantee => {
    const { cluster, during, pass, start } = stage({ guarantee, useReplicas: false })
    const db = await start('off', 'ab')
    const internalQueries = vi.spyOn(db.core.nodes[0]!, 'latest')
    const onPrimary = { node: 'a', guarantee, fallback: undefined }
    expect(await db.read({ ladder: [replica()] })).toMatchObject({ ...onPrimary, reason: 'replicas-off' })
    expect(internalQueries).not.toHaveBeenCalled()
    cluster.pauseReplay('b')
    const author = db.session()
    await during(() => author.write([['other', '1']]))
    await pass(1_000)
    await during(() => author.read(['other']))
    expect(author.lastOutcome).toMatchObject({ ...onPrimary, reason: 'behind' })
    cluster.crash('b')
    await pass(1_000)
    expect(await db.read()).toMatchObject({ ...onPrimary, reason: 'no-replica' })
  })
})

/** Each schedule aims at one rule. The bound is long, so the reader's position from before the write is young throughout. */
describe('no write is missed', () => {
  // The rules hold for any choice of replicas. This one lets a writer skip a replica that a reader uses.
  beforeEach(ignoreOtherReaders)

  async function withReader() {
    const world = stage({ commitWaitMs: 10_000 })
    const reader = await world.start('reader', 'ab')
    expect((await reader.read()).node).toBe('b')
    world.cluster.pauseReplay('b')
    return { ...world, reader }
  }

  /** The writer has just given the replica up. */
  async function withWriter(readerLooks: boolean) {
    const world = await withReader()
    const writer = await world.start('writer', 'ab')
    await world.pass(SETTLED_MS)
    const release = readerLooks ? () => {} : world.delayLooks(world.reader)
    await world.during(() => writer.core.removeNode('b'))
    return { ...world, writer, release }
  }

  test('while the reader has not seen the new entry', async () => {
    const { pass, reader, writer } = await withWriter(false)
    await pass(200)
    await writer.write()
    await reader.read()
  })

  test('by a reader that cannot look', async () => {
    const { pass, reader, writer } = await withWriter(false)
    await pass(SETTLED_MS)
    expect(await writer.write()).toEqual(quick)
    await reader.read()
  })

  test.each([
    ['when the replica is admitted again', true],
    ['when an entry has come and gone between two looks', false],
  ])('%s', async (_, readerLooks) => {
    const { during, pass, reader, writer, release } = await withWriter(readerLooks)
    await pass(SETTLED_MS)
    expect(await writer.write()).toEqual(quick)
    await during(() => writer.core.close())
    await pass(10)
    release()
    await pass(1_200)
    await reader.read()
  })

  test('from a writer with a faster clock', async () => {
    const { pass, start, cluster } = stage({ commitWaitMs: 1_000 })
    const [writer, reader] = [await start('writer', 'ab'), await start('reader', 'ab')]
    await pass(SETTLED_MS)
    writer.clock.setRate(1.04)
    expect((await reader.read()).node).toBe('b')
    cluster.pauseReplay('b')
    await writer.write()
    await reader.read()
  })

  test("when the writer's entry has ended unnoticed", async () => {
    const { cluster, pass, start } = stage()
    const writer = await start('writer', 'a')
    await pass(SETTLED_MS)
    await writer.write()
    for (const backend of cluster.server('a').backends) if (backend.entry !== undefined) backend.terminate(undefined)
    const reader = await start('reader', 'ab', { commitWaitMs: 10_000 })
    expect((await reader.read()).node).toBe('b')
    cluster.pauseReplay('b')
    await writer.write()
    await reader.read()
  })

  test("when the writer's entry has ended, and its connection hangs", async () => {
    const { cluster, pass, start, delayLooks } = stage()
    const writer = await start('writer', 'ab')
    const own = [...cluster.server('a').backends].find(({ entry }) => entry !== undefined)!
    const reader = await start('reader', 'ab', { commitWaitMs: 1_000 })
    await pass(SETTLED_MS)
    delayLooks(writer)
    vi.spyOn(writer.core.nodes[0]!, 'latest').mockReturnValue(new Promise(() => {}))
    own.terminate(undefined)
    await pass(1_100)
    expect((await reader.read()).node).toBe('b')
    cluster.pauseReplay('b')
    await writer.write()
    await reader.read()
  })

  test.each([
    ['from a new writer with a smaller bound', 'ab', 100, 0],
    ['from an old writer with a smaller bound', 'ab', 100, SETTLED_MS],
  ])('%s', async (_, ids, commitWaitMs, ageMs) => {
    const { pass, start, reader } = await withReader()
    const writer = await start('writer', ids, { commitWaitMs })
    await pass(ageMs)
    await writer.write()
    await reader.read()
  })

  test('from a new writer that lacks the replica', async () => {
    const { cluster, pass, start, delayLooks } = stage({ commitWaitMs: 500 })
    const reader = await start('reader', 'ab')
    delayLooks(reader)
    const writer = await start('writer', 'a')
    await pass(600)
    expect((await reader.read()).node).toBe('b')
    cluster.pauseReplay('b')
    await writer.write()
    await reader.read()
  })

  test("from a new writer, when the reader's entry has ended unnoticed", async () => {
    const { cluster, start, delayLooks } = stage({ commitWaitMs: 1_000 })
    const reader = await start('reader', 'ab')
    expect((await reader.read()).node).toBe('b')
    const release = delayLooks(reader)
    let answer = () => {}
    const answered = new Promise<void>(resolve => (answer = resolve))
    const latest = reader.core.nodes[0]!.latest.bind(reader.core.nodes[0])
    vi.spyOn(reader.core.nodes[0]!, 'latest').mockImplementation((...all) => answered.then(() => latest(...all)))
    for (const backend of cluster.server('a').backends) if (backend.entry !== undefined) backend.terminate(undefined)
    cluster.pauseReplay('b')

    const writer = await start('writer', 'a')
    await writer.write()
    answer()
    release()
    await reader.read()
  })

  test.each(['a', 'ac'])('from a writer with the servers %s, when no process can publish its entry', async ids => {
    const { cluster, pass, start } = stage({ commitWaitMs: 1_000 })
    const behindPooler = vi.spyOn(SimulatedNode.prototype, 'showEntry').mockImplementation(async function (this: SimulatedNode) {
      return { incarnation: this.node.incarnation!, connection: undefined, others: [] }
    })
    onTestFinished(() => behindPooler.mockRestore())
    const [writer, reader] = [await start('writer', ids), await start('reader', 'ab')]
    await pass(SETTLED_MS)
    expect((await reader.read()).node).toBe('b')
    cluster.pauseReplay('b')
    await writer.write()
    await reader.read()
    expect(writer.lines).toContainEqual(expect.stringMatching(/waits for the whole 1000 ms. Connect to the servers directly/))
  })
})
