/** What the page behind a redirect sees, on simulated servers. The primary is `a`, and its replica lacks the order. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../src/engines/simulated/cluster.js'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../src/engines/simulated/simulated-database.js'
import type { SimulatedSession } from '../../src/engines/simulated/simulated-session.js'
import { tokenExchange } from '../../src/http/exchange.js'
import { notReady, primary, replica } from '../../src/index.js'
import { simulatedWorld } from '../engines/simulated-world.js'
import { Jar, SECRET } from './fixtures.js'

type Work = (session: SimulatedSession) => Promise<unknown>

const findOrder: Work = session => session.read(['order'])

async function newShop(config: Partial<SimulatedDatabaseConfig> = {}, headers = {}) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const own = { from: 'web', clock: simulation.clock('web'), secret: SECRET, logger: { warn() {} } }
  const db = await during(() => simulatedDatabase(cluster, { ...own, nodes: [{ id: 'a' }, { id: 'b' }], ...config }))
  const jar = new Jar()

  async function placeOrder(value: string) {
    await pass(1_000)
    cluster.pauseReplay('b')
    await during(() => db.write([['order', value]]))
  }

  function open(method: string, options = {}) {
    const { session, apply } = tokenExchange(db, options)(new Headers({ ...headers, ...jar.headers }), { method })
    function respond(status: number) {
      const response = new Headers()
      apply(response, status)
      jar.take({ all: () => response.getSetCookie() })
    }
    return { session, respond, run: (work: Work) => during(() => work(session)) }
  }

  async function submit(work = findOrder, { method = 'POST', status = 303, ...options } = {}) {
    const { run, respond } = open(method, options)
    await run(work)
    respond(status)
  }

  async function page() {
    const { session, run, respond } = open('GET')
    const [row] = await run(findOrder)
    respond(200)
    return { order: row?.value, ...session.lastOutcome }
  }

  await placeOrder('placed')
  return { cluster, db, jar, pass, placeOrder, open, submit, page }
}

test.each([301, 302, 303, 307, 308])('the page behind a %i sees what the POST has found', async status => {
  const { submit, page } = await newShop()
  await submit(findOrder, { status })

  expect([await page(), await page()]).toMatchObject([{ order: 'placed' }, { order: 'placed' }])
})

test.each<[string, Work, object?]>([
  ['in a fork', session => findOrder(session.fork())],
  ['in a read-only transaction', session => session.transaction(findOrder, { readOnly: true })],
  ['on a route with latest', findOrder, { guarantee: 'latest' }],
])('a redirect passes on a read %s', async (_, work, options) => {
  const { submit, page } = await newShop()
  await submit(work, options)

  expect(await page()).toMatchObject({ order: 'placed' })
})

test('a replica serves the page behind a form that reloads its row, although others keep writing', async () => {
  const { cluster, placeOrder, submit, page } = await newShop()
  await submit(session => session.write([['order', 'changed']]).then(() => findOrder(session)))
  cluster.resumeReplay('b')
  await placeOrder('paid')

  expect(await page()).toMatchObject({ node: 'b', order: 'changed' })
})

test('the position of a write covers a row that the request has found', async () => {
  const { submit, page } = await newShop()
  await submit(session => findOrder(session).then(() => session.write([['attempts', '2']])))

  expect(await page()).toMatchObject({ order: 'placed' })
})

test.each<[string, Work, object, object?]>([
  ['a POST without a redirect', findOrder, { status: 200 }],
  ['a redirect without a read', async () => {}, {}],
  ['the redirect of a GET', session => session.read(['order'], { ladder: [primary()] }), { method: 'GET' }],
  ['a redirect after a read on a replica', findOrder, { guarantee: 'read-your-writes' }],
  ['a redirect with commit wait', findOrder, {}, { guarantee: 'commit-wait', commitWaitMs: 100 }],
  ['a redirect with latest', findOrder, {}, { guarantee: 'latest' }],
])('%s sets no cookie', async (_, work, options, config) => {
  const { jar, submit } = await newShop(config)
  await submit(work, options)

  expect(jar.headers).toEqual({})
})

test('the browser returns to the replica once that has the row, although others keep writing', async () => {
  const { cluster, placeOrder, submit, page } = await newShop()
  await submit()
  await page()
  cluster.resumeReplay('b')
  await placeOrder('paid')

  expect(await page()).toMatchObject({ node: 'b', order: 'placed' })
})

test('a ladder without the primary does not fail the page', async () => {
  const { submit, page } = await newShop({ ladder: [replica(), notReady()] })
  await submit()

  expect(await page()).toMatchObject({ order: 'placed' })
})

test.each([
  ['a browser', 'crash', {}],
  ['a browser', 'freeze', {}],
  ['a bearer client', 'crash', { authorization: 'Bearer ann' }],
] as const)('a replica serves %s after a %s of the primary, and reports that', async (_, fault, headers) => {
  const { cluster, pass, submit, page } = await newShop({}, headers)
  await submit()
  cluster[fault]('a')
  await pass(5_000)

  expect(await page()).toMatchObject({ node: 'b', guarantee: 'eventual' })
})

describe.each(['crash', 'freeze'] as const)('if the page is the first to notice a %s of the primary,', fault => {
  async function openPage() {
    const shop = await newShop()
    await shop.submit()
    const request = shop.open('GET')
    shop.cluster[fault]('a')
    return { ...shop, ...request }
  }

  test('a replica serves it and its forks, and reports that', async () => {
    const { session, run } = await openPage()
    const fork = session.fork()
    await run(() => Promise.all([findOrder(session), findOrder(fork)]))

    for (const { lastOutcome } of [session, fork]) expect(lastOutcome).toMatchObject({ node: 'b', guarantee: 'eventual' })
  })

  if (fault === 'freeze') {
    test('the next page sees the row once the primary is back', async () => {
      const { cluster, pass, page, respond, run } = await openPage()
      await run(findOrder)
      respond(200)
      cluster.thaw('a')
      await pass(3_000)

      expect(await page()).toMatchObject({ order: 'placed' })
    })
    return
  }

  test.each<[string, Work]>([
    ['its own in-doubt commit', async session => session.causal.doubt()],
    ['the other devices of a user who signs in', session => session.identify('ann')],
  ])('it still needs the primary for %s', async (_, work) => {
    const { run } = await openPage()
    await run(work)

    await expect(run(findOrder)).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  })

  test.each<[string, Work]>([
    ['write', session => session.write([['attempts', '2']])],
    ['in-doubt commit', async session => session.causal.doubt()],
  ])("it still needs the primary for a parallel request's %s", async (_, work) => {
    const { cluster, open, page, submit } = await newShop()
    const parallel = open('POST')
    await submit()
    await parallel.run(work)
    parallel.respond(200)
    cluster.crash('a')

    await expect(page()).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  })
})

test.each<[string, Work]>([
  ['a write', session => session.write([['attempts', '2']])],
  ['an in-doubt commit', async session => session.causal.doubt()],
])('without a primary, the token of a redirect still protects %s', async (_, work) => {
  const { cluster, pass, submit, page } = await newShop()
  await submit(session => work(session).then(() => findOrder(session)))
  cluster.crash('a')
  await pass(5_000)

  await expect(page()).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
})
