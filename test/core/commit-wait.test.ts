import { describe, expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'
import { inside } from '../support/inside.ts'

/** A reader and a writer in two processes. The primary is `a`, and the replicas are `b` and `c`. */
async function opened(config: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during } = world
  cluster.balance('readers', ['b', 'c'])
  const lines: string[] = []
  const logger = { warn: (line: string) => lines.push(line), info: (line: string) => lines.push(line) }
  const clocks = { reader: simulation.clock('reader'), writer: simulation.clock('writer') }
  const common = { secret: 'a secret for simulated tokens', guarantee: 'commit-wait', logger, ...config } as const
  const open = (from: keyof typeof clocks) =>
    during(() => simulatedDatabase(cluster, { from, name: from, clock: clocks[from], ...common }))
  const [reader, writer] = [await open('reader'), await open('writer')]
  // Until its entry is older than the bound, a process holds each write for that long.
  await world.pass(110)
  const read = () =>
    during(async () => {
      const session = reader.session()
      const [row] = await session.read(['k'])
      return { value: row!.value, ...session.lastOutcome }
    })
  const write = (value: string) =>
    during(async () => {
      const session = writer.session()
      await session.write([['k', value]])
      return session.lastWrite!
    })
  const internalQueries = vi.spyOn(reader.core.nodes[0]!, 'latest')
  const lag = (ms: number) => {
    for (const id of ['b', 'c']) cluster.delayReplay(id, ms)
  }
  return { ...world, clocks, reader, writer, lines, internalQueries, read, write, lag }
}

test('replicas that lag by 30 ms serve every read, and the primary is queried four times in the bound', async () => {
  const { simulation, pass, internalQueries, read, write, lag } = await opened()
  lag(30)
  await read()
  const startedAt = simulation.now()
  for (let round = 0; round < 30; round++) {
    const { acknowledged, waitedMs } = await write(String(round))
    expect([acknowledged, waitedMs > 25, waitedMs < 40]).toEqual([true, true, true])
    for (let i = 0; i < 10; i++) {
      expect(await read()).toMatchObject({ value: String(round), rung: 'replica', guarantee: 'commit-wait' })
    }
  }
  expect(internalQueries.mock.calls.length).toBeLessThanOrEqual(2 + (simulation.now() - startedAt) / 25)
  await pass(400)
  internalQueries.mockClear()
  await write('nobody reads this')
  await pass(5_000)
  expect(internalQueries).not.toHaveBeenCalled()
})

test('with more lag than the bound, a write waits for the bound and its margin, and the primary serves', async () => {
  const { read, write, lag } = await opened()
  lag(300)
  await read()
  expect(await write('1')).toMatchObject({ acknowledged: false, waitedMs: expect.closeTo(105, 0) })
  expect(await read()).toMatchObject({ value: '1', node: 'a', guarantee: 'commit-wait' })
})

test("a replica that is rebuilt without an acknowledged write does not serve, though only the read's connection shows that", async () => {
  const { cluster, simulation, during, reader, read, write } = await opened({ nodes: [{ id: 'a' }, { id: 'b' }] })
  await during(() => reader.core.executor.positions.latest())
  const copiedAt = simulation.now()
  expect(await write('1')).toMatchObject({ acknowledged: true })
  cluster.pauseReplay('b')
  cluster.rebuild('b', { ageMs: simulation.now() - copiedAt })
  expect(await read()).toMatchObject({ value: '1', node: 'a', reroutes: 1 })
  expect(reader.status()[1]).toMatchObject({ usable: true })
})

test('a balanced address costs each write the bound', async () => {
  const { write, lines } = await opened({ nodes: [{ id: 'a' }, { id: 'readers', balanced: true }] })
  expect(await write('1')).toMatchObject({ acknowledged: false, waitedMs: expect.closeTo(105, 0) })
  expect(lines).toContainEqual(expect.stringMatching(/^writer: .*readers leads to several servers/))
})

test('a position is too old when only the wall clock has gone on, as on a machine that was suspended', async () => {
  const { clocks, internalQueries, read } = await opened()
  await read()
  await read()
  expect(internalQueries).toHaveBeenCalledTimes(1)
  clocks.reader.jumpWall(1_000)
  await read()
  expect(internalQueries).toHaveBeenCalledTimes(2)
})

describe('a known user without a token, while others write steadily', () => {
  /** Each read follows another commit that the replicas lack, so a fence at the primary's newest position means the primary. */
  async function busy(config: Partial<SimulatedDatabaseConfig> = {}) {
    const world = await opened({ ladder: [replica(), primary()], ...config })
    const { during, writer, lag } = world
    lag(30)
    await world.read()
    await world.write('acknowledged')

    const readIn = async (session: SimulatedSession) => {
      await world.read()
      const [row] = await during(async () => {
        await writer.write([['other', 'x']], { writePolicy: COMMITTED })
        return session.read(['k'])
      })
      return [row!.value, session.lastOutcome!.rung]
    }
    return { ...world, readIn }
  }

  test.each([
    ['a secret', () => ({})],
    ['no secret', () => ({ secret: undefined })],
    ['a store that does not know the user', () => ({ store: memoryTokenStore() })],
  ])('reads from a replica, with %s', async (_, config) => {
    const { reader, during, readIn } = await busy(config())
    const ann = reader.session(undefined, { user: 'ann' })
    expect(await readIn(ann)).toEqual(['acknowledged', 'replica'])
    expect(await readIn(ann.fork())).toEqual(['acknowledged', 'replica'])
    expect(await readIn(reader.session().merge(ann))).toEqual(['acknowledged', 'replica'])
    expect(ann.changed).toBe(false)

    await during(() => ann.write([['k', 'own']]))
    expect(await readIn(ann)).toEqual(['own', 'replica'])
  })

  test('still queries the primary once the session or its token relies on tokens', async () => {
    const { reader, during, readIn, lag, write } = await busy()
    const ann = reader.session(undefined, { user: 'ann' })
    await readIn(ann)
    const later = reader.session(ann.token(), { user: 'ann', guarantee: 'read-your-writes' })
    ann.setGuarantee('read-your-writes')

    lag(1_000)
    await write('from her phone')
    for (const session of [ann, later])
      expect(await during(() => session.read(['k']))).toMatchObject([{ value: 'from her phone' }])
  })

  test('queries the primary after an in-doubt commit, also in a fork, after a merge and by its token', async () => {
    const { reader, readIn } = await busy()
    const ann = reader.session(undefined, { user: 'ann' })
    ann.causal.doubt()

    const sessions = [ann.fork(), reader.session().merge(ann), reader.session(ann.token(), { user: 'ann' }), ann]
    for (const session of sessions) expect(await readIn(session)).toEqual(['acknowledged', 'primary'])
  })

  test('gets a cookie without a secret only after an in-doubt commit, and the next read replaces it', async () => {
    const { reader, during, readIn } = await busy({ secret: undefined })
    const request = (headers = new Headers()) => tokenExchange(reader)(headers, { user: 'ann', method: 'GET' })
    const cookiesOf = ({ apply }: ReturnType<typeof request>) => {
      const response = new Headers()
      apply(response)
      return response.getSetCookie().map(line => line.split(';')[0])
    }

    const written = request()
    await during(() => written.session.write([['k', 'own']]))
    expect(cookiesOf(written)).toEqual([])

    const inDoubt = request()
    inside(inDoubt.session).causal.doubt()
    const next = request(new Headers({ cookie: cookiesOf(inDoubt).join('; ') }))
    expect(await readIn(next.session)).toEqual(['own', 'primary'])
    expect(cookiesOf(next)).not.toEqual([])
  })

  test('gets no cookie without a secret in exchange for those of other processes', async () => {
    const { reader } = await busy({ secret: undefined })
    const cookie = ['a', 'b'].map(letter => {
      const token = new TokenCodec({ secret: letter.repeat(32) }).encode(UNCERTAIN_HISTORY, { boundTo: 'ann' })
      return `tidemark.last-${token.slice(3, 8)}=1-00000000.${token}`
    })

    const response = new Headers()
    tokenExchange(reader)(new Headers({ cookie: cookie.join('; ') }), { user: 'ann', method: 'GET' }).apply(response)
    expect(response.getSetCookie()).toEqual([])
  })

  test('sees a write that skipped the wait before identify(), also without a secret', async () => {
    const { reader, during, readIn } = await busy({ secret: undefined })
    const session = reader.session()
    await during(() => session.write([['k', 'skipped']], { writePolicy: COMMITTED }))
    await session.identify('ann')
    expect((await readIn(session))[0]).toBe('skipped')
  })
})
