/** What the page behind a redirect sees, on simulated servers. The primary is `a`, and its replica lacks the order. */
import { describe, expect, test } from 'vitest'
import { readToken } from '../../src/http/protocol/carrier.ts'
import { notReady, primary, replica } from '../../src/index.ts'
import { twoRegions } from '../engines/simulated-regions.ts'
import { CLIENTS, findOrder, newShop, type Work } from './shop.ts'
import { PUBLIC, Visitor, type VisitorOptions } from './visitor.ts'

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
  const { visitor, submit } = await newShop(config)
  await submit(work, options)

  expect(visitor.jar.headers).toEqual({})
})

describe.each(CLIENTS)('%s', (_, client) => {
  test.each([0, 3_000, 25_000, -25_000])('sees the row, and returns to the replica, with a clock skew of %i ms', async skewMs => {
    const { cluster, startProcess, placeOrder, submit, page } = await newShop({}, client)
    const elsewhere = { on: await startProcess('other', skewMs), headers: PUBLIC }
    cluster.resumeReplay('b')
    await placeOrder('changed')
    await submit()
    expect(await page(elsewhere)).toMatchObject({ order: 'changed' })

    // A cacheable page brings no new token, and others keep writing.
    cluster.resumeReplay('b')
    await placeOrder('paid')
    expect(await page(elsewhere)).toMatchObject({ node: 'b', order: 'changed' })
  })

  test('is served in an outage, and loses no write in a failover', async () => {
    const { cluster, db, pass, submit, page } = await newShop({ lostWrites: 'error' }, client)
    cluster.cut('a', 'b')
    await submit(session => db.write([['order', 'lost']]).then(() => findOrder(session)))
    expect(await page()).toMatchObject({ order: 'lost' })

    cluster.crash('a')
    await pass(5_000)
    expect(await page()).toMatchObject({ node: 'b', guarantee: 'eventual' })

    cluster.promote('b')
    await pass(5_000)
    expect(await page()).toMatchObject({ order: 'placed', guarantee: 'read-your-writes', possiblyLost: false })
  })

  test('still sees the row after two tokens were combined', async () => {
    const { open, pass, submit, page } = await newShop({}, client)
    const parallel = open('POST')
    await submit()
    await pass(10)
    await parallel.run(findOrder)
    parallel.respond(303)

    expect([await page(), await page()]).toMatchObject([{ order: 'placed' }, { order: 'placed' }])
  })

  test('still sees the row after a write in another scope', async () => {
    const { open, submit } = await newShop({}, client)
    await submit()
    await submit(session => session.write([['cart', '1']], { scope: 'cart' }))

    expect(await open('GET').run(session => session.read(['order'], { scope: 'order' }))).toMatchObject([{ value: 'placed' }])
  })
})

test('the token of a redirect ends when the replicas have the row, and not by its age', async () => {
  const { cluster, visitor, pass, submit, page } = await newShop({}, { byHeader: true })
  const flags = () => visitor.tokens.all().map(token => readToken(token)?.isOfRedirect === true)
  await submit()
  await pass(120_000)
  await page()
  expect(flags()).toEqual([true])

  cluster.resumeReplay('b')
  await pass(1_000)
  await page()
  expect(flags()).toEqual([false])
})

test('a session passes on the redirect of a service that it has called', async () => {
  const { db, submit, page } = await newShop()
  await submit(
    async session => {
      const service = new Visitor({ byHeader: true }).open(db, 'POST')
      await findOrder(service.session)
      session.merge(service.respond(303).get('Tidemark-Token'))
    },
    { status: 200 },
  )

  expect(await page()).toMatchObject({ order: 'placed' })
})

test('a burst of redirects is no write either', async () => {
  const { cluster, open, placeOrder, page, pass } = await newShop({}, { headers: { 'user-agent': 'Mozilla/5.0' } })
  for (const { run, respond } of Array.from({ length: 6 }, () => open('POST'))) {
    await run(findOrder)
    await pass(10)
    respond(303)
  }
  expect(await page({ headers: PUBLIC })).toMatchObject({ order: 'placed' })

  cluster.resumeReplay('b')
  await placeOrder('paid')
  expect(await page({ headers: PUBLIC })).toMatchObject({ node: 'b', order: 'placed' })
})

test('a known user stays new on this device after a redirect', async () => {
  const { submit, page } = await newShop({}, { user: 'ann' })
  await submit()

  expect(await page()).toMatchObject({ order: 'placed', reason: 'no-token' })
})

test.each(['crash', 'freeze'] as const)('a page that knows its floor leaves the primary after a %s', async fault => {
  const { cluster, submit, page } = await newShop()
  await submit()
  await page()
  cluster[fault]('a')

  expect(await page()).toMatchObject({ node: 'b', guarantee: 'eventual' })
})

describe('with regions,', () => {
  /** The order is only on the primary in Europe, where the visitor's POST finds it. */
  async function afterRedirect(client?: VisitorOptions) {
    const world = await twoRegions()
    const visitor = new Visitor(client)

    async function visit(region: 'eu' | 'us', { method = 'GET', status = 200, headers = {} } = {}) {
      const { session, respond } = visitor.open(world[region], method)
      const order = await world.read(session, 'order')
      respond(status, headers)
      return { order, ...session.lastOutcome }
    }

    await world.pass(1_000)
    world.stopStandby('eu')
    await world.write(world.eu.session(), 'order', 'placed')
    await visit('eu', { method: 'POST', status: 303 })
    return { ...world, visit }
  }

  test('a browser that stays in its region needs no other, and has no write to lose', async () => {
    const { clusters, cutOff, pass, visit } = await afterRedirect()
    cutOff('us', 'eu')
    expect(await visit('eu')).toMatchObject({ order: 'placed', guarantee: 'read-your-writes' })

    clusters.eu.crash('eu-1')
    await pass(5_000)
    expect(await visit('eu')).toMatchObject({ node: 'eu-2', guarantee: 'eventual' })

    clusters.eu.promote('eu-2')
    await pass(5_000)
    expect(await visit('eu')).toMatchObject({ possiblyLost: false })
  })

  test.each(CLIENTS)('%s sees the row in another region, and returns to a replica', async (_, client) => {
    const { simulation, clusters, us, pass, visit, write } = await afterRedirect(client)
    simulation.clock('network').setTimer(() => clusters.eu.heal('eu-1', 'eu-2'), 200)
    expect(await visit('us', { headers: PUBLIC })).toMatchObject({ order: 'placed' })

    await pass(1_000)
    clusters.us.pauseReplay('us-2')
    await write(us.session(), 'other', 'row')
    expect(await visit('us', { headers: PUBLIC })).toMatchObject({ order: 'placed', node: 'us-2' })
  })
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
  const { cluster, pass, submit, page } = await newShop({}, { headers })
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
