/** Quorum reads while the primary is down. `modes/quorum/quorum-position.ts` has the argument. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { quorum } from '../../src/modes/quorum/quorum.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { readInHalves, simulatedWorld } from '../engines/simulated-world.ts'

const IDLE_MS = 30_000
const FOUND = { value: 'new', rung: 'quorum(majority)' }

describe.each([
  ['LSNs', undefined],
  ['GTIDs', {}],
])('with %s', (_name, numbered) => {
  /** The reader is idle, so it polls no server before its next read. */
  async function begin(ids = ['a', 'b', 'c']) {
    const servers = ids.map(id => ({ id }))
    const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each, { servers, numbered }))
    const config = { secret: 'a secret for simulated tokens', preset: 'quorum', idleAfterMs: 5_000 } as const
    const start = (from: string) => during(() => simulatedDatabase(cluster, { ...config, from, clock: simulation.clock(from) }))
    const [writer, reader] = [await start('writer'), await start('reader')]
    await pass(IDLE_MS)

    async function write(value: string, options = {}) {
      const session = writer.session()
      await during(() => session.write([['k', value]], options))
      return session.token()
    }
    async function read(session: SimulatedSession, options = {}) {
      const [row] = await during(() => session.read(['k'], options))
      return { value: row!.value, ...session.lastOutcome }
    }
    async function crash(id: string) {
      cluster.crash(id)
      await pass(1_000)
    }
    return { cluster, simulation, during, pass, start, reader, write, read, crash }
  }

  /** Only one of the two replicas has the write. */
  async function outage(writeOptions = {}, paused = ['b']) {
    const world = await begin()
    for (const id of paused) world.cluster.pauseReplay(id)
    const token = await world.write('new', writeOptions)
    await world.crash('a')
    return { ...world, token }
  }

  test('the freshest replica serves the author', async () => {
    const { reader, read, token } = await outage()
    expect(await read(reader.session(token))).toMatchObject({ ...FOUND, node: 'c', guarantee: 'read-your-writes' })
  })

  test('a known user without a token sees the write, and the outcome claims no guarantee', async () => {
    const { reader, read } = await outage()
    const session = reader.session(undefined, { user: 'ann' })
    expect(await read(session, { ladder: [replica(), quorum()] })).toMatchObject({ ...FOUND, guarantee: 'eventual' })
  })

  test.each([undefined, 'ann'])('a known write that no replica has fails the read of the user %s', async user => {
    const { reader, read, token } = await outage({ writePolicy: COMMITTED }, ['b', 'c'])
    await expect(read(reader.session(token, { user }))).rejects.toThrow('none of its servers is known to have all the writes')
  })

  test('a user whose first request wrote is served with her token as without it', async () => {
    const { reader, read, during, crash } = await begin()
    const first = reader.session(undefined, { user: 'ann' })
    await during(() => first.write([['k', 'new']]))
    await crash('a')

    for (const token of [first.token(), undefined]) {
      const session = reader.session(token, { user: 'ann' })
      expect(await read(session)).toMatchObject({ ...FOUND, guarantee: 'eventual' })
      expect(session.freshness).toBe('stale')
    }
  })

  test('after an in-doubt commit the outcome claims no guarantee, and the doubt remains', async () => {
    const { reader, read } = await outage()
    const session = reader.session()
    session.causal.doubt()
    expect(await read(session)).toMatchObject({ ...FOUND, guarantee: 'eventual' })
    expect([session.freshness, session.history.uncertain]).toEqual(['stale', true])
  })

  /** Starts `length` reads that take `readMs` each. Resolves to the servers that have answered, and the codes of the errors. */
  async function burst(
    { reader, simulation, during }: Awaited<ReturnType<typeof begin>>,
    length: number,
    readMs: number,
    options = {},
  ) {
    const work = () => new Promise<void>(resolve => simulation.after(readMs, resolve))
    const read = () => readInHalves(reader, reader.session(undefined, options), work).catch(error => error.code)
    return [...new Set(await during(() => Promise.all(Array.from({ length }, read))))].sort()
  }

  test.each([
    ['many reads, for longer than the default limit for connecting', 200, 300],
    ["reads that are slower than the quorum's timeout", 40, 1_500],
  ])('a read queues behind %s', async (_what, length, readMs) => {
    expect(await burst(await outage(), length, readMs)).toEqual(['c'])
  })

  test('a primary that is up takes over from a long queue', async () => {
    expect(await burst(await begin(), 200, 300)).toEqual(['a', 'b', 'c'])
  })

  test.each([1, 200])("a silent replica holds %i reads only for the quorum's timeout", async length => {
    const world = await outage()
    await world.read(world.reader.session())
    world.cluster.freeze('b')

    const startedAt = world.simulation.now()
    const ladder = [quorum('majority', { timeoutMs: 100 })]
    expect(await burst(world, length, 300, { ladder })).toEqual(['TIDEMARK_NOT_SERVED'])
    expect(world.simulation.now() - startedAt).toBeCloseTo(100)
  })

  test('latest needs the primary', async () => {
    const { reader, read } = await outage()
    await expect(read(reader.session(), { guarantee: 'latest' })).rejects.toThrow('commits that no quorum has acknowledged')
  })

  test('a process that starts during the outage says why it cannot read', async () => {
    const { start, read } = await outage()
    await expect(read((await start('late')).session())).rejects.toThrow(/has not seen [bc] replicate from the primary/)
  })

  test('a replica that restarts during the outage does not count', async () => {
    const { cluster, reader, read, pass } = await outage()
    cluster.restart('c')
    await pass(1_000)
    await expect(read(reader.session())).rejects.toThrow('has not seen c replicate from the primary')
  })

  test('after an unseen promotion, a replica that is ahead on the old timeline does not serve', async () => {
    const { cluster, reader, write, read, crash, pass } = await begin(['a', 'b', 'c', 'd', 'e'])
    for (const id of ['b', 'c', 'd']) cluster.detach(id)
    for (let i = 0; i < 30; i++) await write(`lost ${i}`, { writePolicy: COMMITTED })
    await crash('a')

    cluster.promote('b')
    for (const id of ['c', 'd']) cluster.follow(id, 'b')
    await pass(3_000)
    await write('new')
    await crash('b')

    const cause = numbered ? 'none of its servers is known to have all' : 'may have followed a newer primary'
    await expect(read(reader.session())).rejects.toThrow(cause)
  })
})
