/** What a browser gets after its token cookies have expired, on simulated servers: failovers, outages and regions. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabase, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { betweenServices } from '../../src/http/client/services.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { NotReadyError, notReady } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { sticky } from '../../src/modes/strategies/sticky.ts'
import { twoRegions } from '../engines/simulated-regions.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'
import { SECRET } from './fixtures.ts'

const MINUTE = 60_000

type World = Pick<ReturnType<typeof simulatedWorld>, 'simulation' | 'during'>

function exchangeOf(db: SimulatedDatabase) {
  return tokenExchange({ session: (...args) => Object.assign(db.session(...args), { run: <R>(fn: () => R) => fn() }) })
}

/** The headers that a call to another service gets. */
async function headersOfCall(currentSession: SimulatedSession) {
  const origin = 'https://orders.example'
  const services = betweenServices({ currentSession }, { origins: [origin] })
  return (await services.call('GET', origin, async sent => ({ sent, headers: {} }))).sent
}

function browserIn({ simulation, during }: World) {
  const jar = new Map<string, { readonly pair: string; readonly until: number }>()
  const pairs = () => [...jar.values()].filter(({ until }) => until > simulation.now()).map(({ pair }) => pair)

  /** The browser has the response's cookies only after `arrive()`. */
  async function send<T>(db: SimulatedDatabase, method: string, work: (session: SimulatedSession) => Promise<T>, status = 200) {
    const { session, apply } = exchangeOf(db)(new Headers({ cookie: pairs().join('; ') }), { method })
    const result = await during(() => work(session))
    const headers = new Headers()
    apply(headers, status)

    const setCookies = headers.getSetCookie()
    const arrive = () => {
      for (const line of setCookies) {
        const until = simulation.now() + Number(/Max-Age=(\d+)/.exec(line)![1]) * 1_000
        jar.set(line.split('=')[0], { pair: line.split(';')[0], until })
      }
      return { result, setCookies, ...session.lastOutcome }
    }
    return { arrive }
  }

  const post = (db: SimulatedDatabase, key: string) => send(db, 'POST', session => session.write([[key, 'written']]))
  return {
    pairs,
    send,
    post,
    write: async (db: SimulatedDatabase, key: string) => (await post(db, key)).arrive(),
    read: async (db: SimulatedDatabase, key: string) =>
      (await send(db, 'GET', async session => (await session.read([key]))[0].value)).arrive(),
  }
}

const FOUND_AT_NO_COST = { result: 'written', rung: 'replica', possiblyLost: false, setCookies: [] }

describe.each([
  ['LSNs', undefined],
  ['GTIDs', {}],
])('with %s', (_name, numbered) => {
  async function begin() {
    const world = simulatedWorld(simulation => new SimulatedCluster(simulation, { numbered }))
    const start = (from: string, idleAfterMs = 60 * MINUTE) => {
      const config = { from, clock: world.simulation.clock(from), secret: SECRET, idleAfterMs }
      return world.during(() => simulatedDatabase(world.cluster, config))
    }
    const db = await start('app')
    const othersWrite = () => world.during(() => db.write([['other', String(world.simulation.now())]]))
    const pauseReplicas = () => {
      for (const id of ['b', 'c']) world.cluster.pauseReplay(id)
    }
    return { ...world, db, start, othersWrite, pauseReplicas, browser: browserIn(world) }
  }

  test('a long outage keeps the guarantee, and a new process says that it cannot prove it', async () => {
    const { cluster, db, start, pass, browser } = await begin()
    await browser.write(db, 'k')
    await pass(6 * MINUTE)
    cluster.stop('a')
    await pass(2 * MINUTE)

    expect(await browser.read(db, 'k')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'read-your-writes' })
    expect(await browser.read(await start('new'), 'k')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'eventual' })
  })

  test('a process that wakes during an outage serves a user whose write it has never seen on a replica', async () => {
    const { cluster, db, start, pass, browser } = await begin()
    const idle = await start('idle', 1_000)
    await pass(5_000)
    await browser.write(db, 'k')
    await pass(2 * MINUTE)
    cluster.stop('a')
    await pass(5_000)

    expect(await browser.read(idle, 'k')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'eventual' })
  })

  test('an outage that begins right after a write is served with the token that is left', async () => {
    const { cluster, db, pass, browser } = await begin()
    await browser.write(db, 'k')
    await pass(2_000)
    cluster.stop('a')
    await pass(2 * MINUTE)

    expect(await browser.read(db, 'k')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'eventual' })
  })

  test('no process serves from replicas that lack the token that is left', async () => {
    const { cluster, db, start, pass, pauseReplicas, browser } = await begin()
    pauseReplicas()
    await browser.write(db, 'k')
    cluster.stop('a')
    await pass(2 * MINUTE)

    for (const each of [db, await start('new')]) {
      await expect(browser.read(each, 'k')).rejects.toMatchObject({ code: expect.stringMatching(/^TIDEMARK_/) })
    }
  })

  test.each([
    ['omits it', [replica(), notReady()]],
    ['has only sticky(), whose share is used up', [sticky({ maxShare: 0 }), replica(), notReady()]],
  ])('after a pause, the primary serves a write that the replicas lack, even if the ladder %s', async (_, ladder) => {
    const { cluster, db, pass, pauseReplicas, browser } = await begin()
    const read = async () => (await browser.send(db, 'GET', session => session.read(['k'], { ladder }))).arrive()
    pauseReplicas()
    await browser.write(db, 'k')
    await expect(read()).rejects.toThrow(NotReadyError)

    await pass(MINUTE)
    expect(await read()).toMatchObject({ result: [{ value: 'written' }], node: 'a', guarantee: 'read-your-writes' })

    for (const id of ['b', 'c']) cluster.stop(id)
    await pass(5_000)
    await expect(read()).rejects.toThrow(NotReadyError)
  })

  test("after a pause, a write that the replicas lack does not bypass the ladder's limit for the primary", async () => {
    const { db, pass, pauseReplicas, browser } = await begin()
    const fullPrimary = { ...primary(), step: () => undefined }
    const ladder = [replica(), fullPrimary, notReady()]
    pauseReplicas()
    await browser.write(db, 'k')
    await pass(MINUTE)

    const read = async () => (await browser.send(db, 'GET', session => session.read(['k'], { ladder }))).arrive()

    await expect(read()).rejects.toThrow(NotReadyError)
  })

  test('a WebSocket whose window has ended does not need the primary', async () => {
    const { cluster, db, pass, browser } = await begin()
    const handshake = await browser.send(db, 'GET', async session => session.clientTokens.expectLateWrites(MINUTE))
    handshake.arrive()
    await pass(3 * MINUTE)
    cluster.stop('a')
    await pass(5_000)

    expect(await browser.read(db, 'k')).toMatchObject({ rung: 'replica', guarantee: 'eventual', setCookies: [] })
  })

  test.each([
    ['busy', 60 * MINUTE],
    ['idle', 1_000],
  ])('a write that a stream makes long after its window is seen by a process that is %s', async (_, idleAfterMs) => {
    const { db, start, pass, othersWrite, during, pauseReplicas, browser } = await begin()
    const reader = await start('reader', idleAfterMs)
    ;(await browser.send(db, 'POST', async session => session.clientTokens.expectLateWrites(MINUTE))).arrive()
    await othersWrite()
    await pass(3 * MINUTE)
    pauseReplicas()
    await during(() => db.write([['k', 'written']]))

    expect(await browser.read(reader, 'k')).toMatchObject({ result: 'written', guarantee: 'read-your-writes' })
  })

  test("an idle process replaces an ended stream's token by one that has its writes, and needs no primary", async () => {
    const { cluster, db, start, pass, during, pauseReplicas, browser } = await begin()
    const idle = await start('idle', 1_000)
    ;(await browser.send(db, 'POST', async session => session.clientTokens.expectLateWrites(MINUTE))).arrive()
    await pass(3 * MINUTE)
    pauseReplicas()
    await during(() => db.write([['k', 'written']]))

    expect((await browser.read(idle, 'k')).setCookies).not.toEqual([])
    expect(await browser.read(db, 'k')).toMatchObject({ result: 'written', node: 'a', setCookies: [] })

    await browser.write(db, 'later')
    for (const id of ['b', 'c']) cluster.resumeReplay(id)
    await pass(2_000)
    cluster.stop('a')
    await pass(5_000)

    expect(await browser.read(db, 'later')).toMatchObject(FOUND_AT_NO_COST)
  })

  test('an ended stream needs the primary only once', async () => {
    const { db, pass, othersWrite, pauseReplicas, browser } = await begin()
    await browser.write(db, 'k')
    ;(await browser.send(db, 'POST', async session => session.clientTokens.expectLateWrites(MINUTE))).arrive()
    await pass(3 * MINUTE)
    await browser.read(db, 'k')
    await pass(1_000)
    pauseReplicas()
    await othersWrite()

    expect(await browser.read(db, 'k')).toMatchObject(FOUND_AT_NO_COST)
  })

  test("a failover that loses only the writes of others reports no loss, even if a new process's floor is lost", async () => {
    const { cluster, db, start, pass, othersWrite, browser } = await begin()
    await browser.write(db, 'k')
    await pass(2 * MINUTE)
    for (const id of ['b', 'c']) cluster.detach(id)
    await othersWrite()
    const young = await start('new')
    expect(await browser.read(young, 'k')).toMatchObject({ result: 'written', rung: 'primary', setCookies: [] })

    cluster.crash('a')
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(20_000)
    for (const each of [young, db]) {
      expect(await browser.read(each, 'k')).toMatchObject({
        result: 'written',
        possiblyLost: false,
        guarantee: 'read-your-writes',
      })
    }
  })

  test("a fork and a job's token cover an expired write", async () => {
    const { db, pass, during, pauseReplicas, browser } = await begin()
    const early = await browser.post(db, 'early')
    await pass(1_000)
    pauseReplicas()
    await browser.write(db, 'late')
    early.arrive()
    await pass(2 * MINUTE)

    const { result: session } = (await browser.send(db, 'GET', async session => session)).arrive()
    const ladder = [replica({ maxLagMs: 60 * MINUTE }), primary()]
    const read = async (each: SimulatedSession) => (await during(() => each.read(['late'], { ladder })))[0].value
    expect(await read(db.session(session.clientTokens.accepted))).toBe(null)
    for (const each of [session.fork(), db.session(session.token()), db.session().merge(session)]) {
      expect(await read(each)).toBe('written')
    }
  })

  test('a call to a service covers the late writes of a client that has no other', async () => {
    const { db, pass, browser } = await begin()
    ;(await browser.send(db, 'GET', async session => session.clientTokens.expectLateWrites(MINUTE))).arrive()
    await pass(3 * MINUTE)

    const { result: currentSession } = (await browser.send(db, 'GET', async session => session)).arrive()
    expect(db.session((await headersOfCall(currentSession))['Tidemark-Token']).history.uncertain).toBe(true)
  })

  test('a service reads during an outage as its caller does, and is uncertain without the matching note', async () => {
    const { cluster, db, pass, during, browser } = await begin()
    await browser.write(db, 'k')
    await pass(2_000)
    cluster.stop('a')
    await pass(2 * MINUTE)

    const { result: sent } = (await browser.send(db, 'GET', headersOfCall)).arrive()
    const baggage = Object.entries(sent).map(([name, value]) => `${name.toLowerCase()}=${value}`)
    for (const headers of [sent, { baggage: baggage.join() }]) {
      const { session } = exchangeOf(db)(new Headers(headers), { method: 'GET' })
      expect(await during(() => session.read(['k']))).toMatchObject([{ value: 'written' }])
      expect(session.lastOutcome).toMatchObject({ rung: 'replica', guarantee: 'eventual' })
    }

    for (const note of ['', 'garbage', sent['Tidemark-Expired'].replace(/^.{8}/, 'AAAAAAAA')]) {
      expect(exchangeOf(db)(new Headers({ ...sent, 'Tidemark-Expired': note })).session.history.uncertain).toBe(true)
    }
  })

  test('a service sees an expired write for which its caller knows no floor', async () => {
    const { db, start, pass, during, pauseReplicas, browser } = await begin()
    const idle = await start('idle', 1_000)
    const early = await browser.post(db, 'early')
    await pass(5_000)
    pauseReplicas()
    await browser.write(db, 'late')
    early.arrive()
    await pass(2 * MINUTE)

    const { result: sent } = (await browser.send(idle, 'GET', headersOfCall)).arrive()
    const { session } = exchangeOf(db)(new Headers(sent), { method: 'GET' })
    const ladder = [replica({ maxLagMs: 60 * MINUTE }), primary()]

    expect(sent).toHaveProperty('Tidemark-Expired')
    expect(await during(() => session.read(['late'], { ladder }))).toMatchObject([{ value: 'written' }])
  })

  test("the dashboard's explanation accepts every cookie", async () => {
    const { db, browser } = await begin()
    ;(await browser.send(db, 'GET', session => session.write([['k', 'written']]), 101)).arrive()

    const values = browser.pairs().map(pair => pair.split('=')[1])
    expect(values).toHaveLength(4)
    for (const value of [...values, 'unknown-fallback']) expect(db.core.explain(value).needs).not.toContain('rejected')
  })
})

describe('with regions', () => {
  test('a user who stays in one region never waits for another', async () => {
    const world = await twoRegions()
    const browser = browserIn(world)
    await browser.write(world.eu, 'k')
    world.replication['us to eu'].isPaused = true
    await world.write(world.us.session(), 'other', 'x')

    for (const pauseMs of [40_000, 2 * MINUTE]) {
      await world.pass(pauseMs)
      expect(await browser.read(world.eu, 'k')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'read-your-writes', waitedMs: 0 })
    }
  })

  test('an expired write in another region is not missed silently, and that region is queried only once', async () => {
    const world = await twoRegions()
    const { eu, us, pass, replication } = world
    const browser = browserIn(world)
    await pass(2_000)
    replication['us to eu'].isPaused = true
    for (const response of [await browser.post(us, 'there'), await browser.post(eu, 'here')]) response.arrive()
    await pass(2 * MINUTE)

    const { result, guarantee } = await browser.read(eu, 'there')
    expect(result === 'written' || guarantee === 'eventual').toBe(true)

    replication['us to eu'].isPaused = false
    await pass(5_000)
    expect(await browser.read(eu, 'there')).toMatchObject({ result: 'written', guarantee: 'read-your-writes' })

    await pass(2 * MINUTE)
    replication['us to eu'].isPaused = true
    await world.write(us.session(), 'other', 'x')
    expect(await browser.read(eu, 'there')).toMatchObject({ ...FOUND_AT_NO_COST, guarantee: 'read-your-writes' })
  })
})
