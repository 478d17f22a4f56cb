/** Flows whose next page must show a row, although no token of that page's user has its position. A floor covers each. */
import { describe, expect, test } from 'vitest'
import { readToken } from '../../src/http/protocol/carrier.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { isLastingLine } from './fixtures.ts'
import { CLIENTS, findOrder, newShop, type Work } from './shop.ts'
import { PUBLIC, type VisitorOptions } from './visitor.ts'

type Shop = Awaited<ReturnType<typeof newShop>>

const changeOrder: Work = session => session.write([['order', 'changed']])
const LATEST_GET = { method: 'GET', guarantee: 'latest' }

/** The visitor has been here as both teams, and now acts for the old one. The replica has the order, and stands still. */
async function shopOfTwoTeams(client: VisitorOptions = {}, hasStore = false): Promise<Shop> {
  // Like the real drivers by default, the simulated one must not give up on a silent primary.
  const shop = await newShop(
    { lostWrites: 'error', statementTimeoutMs: 600_000, ...(hasStore && { store: memoryTokenStore() }) },
    client,
  )
  for (const team of ['new', 'old']) {
    shop.visitor.user = team
    await shop.page()
  }

  shop.cluster.resumeReplay('b')
  await shop.pass(1_000)
  shop.cluster.pauseReplay('b')
  return shop
}

async function switchTeam({ visitor, submit }: Shop): Promise<void> {
  await submit(changeOrder)
  visitor.user = 'new'
}

async function deleteAccount({ visitor, submit }: Shop): Promise<void> {
  await submit(session => changeOrder(session).then(() => session.end()))
  visitor.user = undefined
}

async function returnFromPayment({ placeOrder, submit }: Shop): Promise<void> {
  await placeOrder('changed')
  await submit(findOrder, LATEST_GET)
}

describe.each([
  ['a change of user', switchTeam],
  ['a logout that wrote', deleteAccount],
  ['the redirect of a GET with latest', returnFromPayment],
])('after %s,', (_, flow) => {
  describe.each<[string, VisitorOptions, boolean?]>([
    ...CLIENTS,
    ['a browser with a store', {}, true],
    ['a browser that is identified later', { identifiesLater: true }, true],
  ])('%s', (_, client, hasStore) => {
    test('sees the row, and returns to the replica', async () => {
      const shop = await shopOfTwoTeams(client, hasStore)
      const elsewhere = { on: await shop.startProcess('other', 3_000), headers: PUBLIC }
      await flow(shop)
      const pages = [await shop.page(elsewhere), await shop.page(), await shop.page()]
      expect(pages.map(({ order }) => order)).toEqual(['changed', 'changed', 'changed'])

      shop.cluster.resumeReplay('b')
      await shop.placeOrder('paid')
      expect(await shop.page(elsewhere)).toMatchObject({ node: 'b', order: 'changed', guarantee: 'read-your-writes' })
    })

    test('is served in an outage, and loses no write in a failover', async () => {
      const shop = await shopOfTwoTeams(client, hasStore)
      shop.cluster.cut('a', 'b')
      await flow(shop)
      shop.cluster.crash('a')
      expect(await shop.page()).toMatchObject({ node: 'b', guarantee: 'eventual' })

      shop.cluster.promote('b')
      await shop.pass(5_000)
      expect(await shop.page()).toMatchObject({ order: 'placed', guarantee: 'read-your-writes', possiblyLost: false })
    })
  })

  test('a page leaves a silent primary', async () => {
    const shop = await shopOfTwoTeams()
    await flow(shop)
    await shop.page()
    // The next poll gives the floor, so the read is sent to the primary at once.
    await shop.pass(1_000)
    shop.cluster.freeze('a')

    expect(await shop.page()).toMatchObject({ node: 'b', guarantee: 'eventual' })
  })

  test('a read-only transaction leaves a silent primary', async () => {
    const shop = await shopOfTwoTeams()
    const readInTransaction = async () => {
      const { session, run } = shop.open('GET')
      await run(() => session.transaction(transaction => transaction.read(['order']), { readOnly: true }))
      return session.lastOutcome
    }
    await flow(shop)
    expect(await readInTransaction()).toMatchObject({ node: 'a' })
    await shop.pass(1_000)
    shop.cluster.freeze('a')

    expect(await readInTransaction()).toMatchObject({ node: 'b', guarantee: 'eventual' })
  })

  test("a job's token shows the row, and leaves a silent primary", async () => {
    const shop = await shopOfTwoTeams()
    const worker = await shop.startProcess('worker')
    const job = async () => {
      const { session, run } = shop.open('GET')
      const ofJob = worker.session(session.token())
      const [row] = await run(() => findOrder(ofJob))
      return { order: row.value, ...ofJob.lastOutcome }
    }
    await flow(shop)
    await shop.page()
    expect(await job()).toMatchObject({ order: 'changed' })
    await shop.pass(1_000)
    shop.cluster.freeze('a')

    expect(await job()).toMatchObject({ node: 'b', guarantee: 'eventual' })
  })

  test("a job's token needs no primary once the replicas have the floor", async () => {
    const shop = await shopOfTwoTeams()
    const worker = await shop.startProcess('worker')
    await flow(shop)
    await shop.page()
    shop.cluster.resumeReplay('b')
    await shop.placeOrder('paid')

    const { session, run } = shop.open('GET')
    const job = worker.session(session.token())
    await run(() => findOrder(job))
    expect(job.lastOutcome).toMatchObject({ node: 'b', guarantee: 'read-your-writes' })
  })

  test('a chain of tokens does not renew the floor', async () => {
    const shop = await shopOfTwoTeams()
    await flow(shop)
    const { session: request, run } = shop.open('GET')

    let session = request
    for (let step = 0; step < 3; step++) {
      shop.cluster.resumeReplay('b')
      await shop.placeOrder(`step ${step}`)
      session = shop.db.session(session.token())
      await run(() => findOrder(session))
    }
    expect(session.lastOutcome).toMatchObject({ node: 'b', guarantee: 'read-your-writes' })
  })

  test('the floor outlasts the token cookies', async () => {
    const shop = await shopOfTwoTeams({}, true)
    await flow(shop)
    await shop.pass(61_000)

    const { cookies } = shop.visitor.jar
    for (const [name, value] of cookies) if (!isLastingLine(`${name}=${value}`)) cookies.delete(name)
    expect(await shop.page()).toMatchObject({ order: 'changed' })
  })
})

describe("another user's token", () => {
  test('changes nothing if it is forged', async () => {
    const shop = await shopOfTwoTeams({ byHeader: true })
    await switchTeam(shop)

    const genuine = shop.visitor.tokens.all().at(-1)!
    shop.visitor.tokens.update(`${genuine.slice(0, -8)}AAAAAAAA`, genuine.slice(-8))
    expect(await shop.page()).toMatchObject({ node: 'b', order: 'placed' })
  })

  test('sets no floor once the user has a later position', async () => {
    const shop = await shopOfTwoTeams({ byHeader: true })
    await switchTeam(shop)
    await shop.submit(changeOrder)
    shop.cluster.resumeReplay('b')
    await shop.placeOrder('paid')

    expect(await shop.page({ on: await shop.startProcess('other') })).toMatchObject({ node: 'b', order: 'changed' })
  })

  test('covers the late writes that it announces', async () => {
    const { visitor, open, page, pass } = await shopOfTwoTeams({ byHeader: true })
    const socket = open('GET')
    socket.respond(101)
    visitor.user = 'new'
    await page()
    await pass(1_000)
    await socket.run(changeOrder)

    expect(await page()).toMatchObject({ order: 'changed' })
  })
})

describe.each(['read-your-writes', 'monotonic-reads'])('a person who visits two teams with %s', guarantee => {
  async function twoTabs(client: VisitorOptions) {
    const shop = await newShop({ guarantee, store: memoryTokenStore() }, client)
    const tab = (team: string) => {
      shop.visitor.user = team
      return shop.page()
    }
    const teammateWrites = (value: string) =>
      shop.submit(() => shop.db.session(undefined, { user: 'busy' }).write([['order', value]]), { method: 'GET', status: 200 })
    const catchUp = async () => {
      shop.cluster.resumeReplay('b')
      await shop.pass(1_000)
      shop.cluster.pauseReplay('b')
    }
    return { ...shop, tab, teammateWrites, catchUp }
  }

  describe.each([...CLIENTS, ['a browser that is identified later', { identifiesLater: true }]])('as %s', (_, client) => {
    test.each([
      ['busy', 'quiet'],
      ['quiet', 'busy'],
    ])('reads the quiet team from a replica, after opening %s first', async (...teams) => {
      const { tab, teammateWrites, catchUp } = await twoTabs(client)
      const served = []
      for (let round = 0; round < 6; round++) {
        await teammateWrites(`round ${round}`)
        for (const team of teams) {
          const { order, node } = await tab(team)
          if (team === 'busy') expect(order).toBe(`round ${round}`)
          else served.push(node)
        }
        await catchUp()
      }
      expect(served.slice(2)).toEqual(['b', 'b', 'b', 'b'])
    })

    test('still sees her own write as the other team', async () => {
      const { tab, teammateWrites, catchUp, submit } = await twoTabs(client)
      for (const team of ['busy', 'quiet', 'busy', 'quiet', 'busy']) await tab(team)
      await catchUp()

      await submit(async session => {
        await changeOrder(session)
        await session.ready()
      })
      expect(await tab('quiet')).toMatchObject({ order: 'changed' })

      await teammateWrites('paid')
      await tab('busy')
      expect((await tab('quiet')).order).toMatch(/changed|paid/)
    })
  })
})

test("a service that knows a redirect's token sees what the client has since written as another user", async () => {
  const shop = await shopOfTwoTeams()
  const [service, otherGateway] = [await shop.startProcess('service'), await shop.startProcess('other gateway')]
  const throughService = async (gateway = shop.db) => {
    const { session, run } = shop.open('GET', {}, gateway)
    const [row] = await run(() => findOrder(service.session(session.token())))
    return row.value
  }
  await shop.placeOrder('paid')
  await shop.submit(findOrder)
  expect(await throughService()).toBe('paid')

  shop.cluster.resumeReplay('b')
  await shop.placeOrder('sent')
  shop.visitor.user = 'new'
  await shop.submit(changeOrder)
  shop.visitor.user = 'old'
  expect(await throughService(otherGateway)).toBe('changed')
})

test("a replica that is down does not keep a job's token on the primary", async () => {
  const shop = await newShop({ nodes: [{ id: 'a' }, { id: 'b' }, { id: 'c' }] })
  const worker = await shop.startProcess('worker')
  shop.cluster.crash('c')
  await shop.submit(findOrder)
  await shop.page()
  shop.cluster.resumeReplay('b')
  await shop.placeOrder('paid')

  const { session, run } = shop.open('GET')
  const job = worker.session(session.token())
  await run(() => findOrder(job))
  expect(job.lastOutcome).toMatchObject({ node: 'b', guarantee: 'read-your-writes' })
})

describe("behind a balanced address, a job's token", () => {
  async function afterRedirect() {
    const shop = await newShop({ nodes: [{ id: 'a' }, { id: 'readers', balanced: true }], statementTimeoutMs: 600_000 })
    const worker = await shop.startProcess('worker')
    await shop.submit(findOrder)
    await shop.page()

    async function runJob() {
      const { session, run } = shop.open('GET')
      const job = worker.session(session.token())
      await run(() => findOrder(job))
      return job.lastOutcome
    }
    return { ...shop, runJob }
  }

  test('needs no primary once the replicas have had the floor for a while', async () => {
    const { cluster, pass, placeOrder, runJob } = await afterRedirect()
    cluster.resumeReplay('b')
    await pass(10_000)
    await placeOrder('paid')

    expect(await runJob()).toMatchObject({ node: 'readers', guarantee: 'read-your-writes' })
  })

  test('leaves a silent primary while they lack it', async () => {
    const { cluster, pass, runJob } = await afterRedirect()
    await pass(10_000)
    cluster.freeze('a')
    await pass(10_000)

    expect(await runJob()).toMatchObject({ node: 'readers', guarantee: 'eventual' })
  })
})

test("a client of one user keeps another device's write in its token, for routes that name no user", async () => {
  const shop = await newShop({ store: memoryTokenStore() }, { user: 'ann' })
  await shop.page()
  shop.cluster.resumeReplay('b')
  await shop.placeOrder('paid')
  await shop.submit(() => changeOrder(shop.db.session(undefined, { user: 'ann' })), { method: 'GET', status: 200 })
  await shop.page()

  shop.visitor.user = undefined
  expect(await shop.page()).toMatchObject({ order: 'changed' })
})

describe('a logout that wrote', () => {
  test.each(CLIENTS)('leaves %s a floor, and nothing of its user', async (_, client) => {
    const shop = await newShop({}, { ...client, user: 'ann' })
    await shop.submit(changeOrder, { status: 200 })
    await deleteAccount(shop)

    const { jar, tokens } = shop.visitor
    const left = [...jar.cookies.values(), ...tokens.all()].map(value => readToken(value.split('.').at(-1)!))
    expect(left).not.toEqual([])
    for (const token of left) expect(token).toMatchObject({ binding: undefined, history: { writes: { isZero: true } } })
    expect(await shop.page()).toMatchObject({ order: 'changed' })
  })

  test('sets no cookie with commit wait', async () => {
    const shop = await newShop({ guarantee: 'commit-wait', commitWaitMs: 100 })
    await deleteAccount(shop)

    expect(shop.visitor.jar.headers).toEqual({})
  })
})

describe('a GET', () => {
  test('passes on a single read with latest', async () => {
    const { submit, page } = await newShop()
    await submit(session => session.read(['order'], { guarantee: 'latest' }), { method: 'GET' })

    expect(await page()).toMatchObject({ order: 'placed' })
  })

  test.each([
    ['without a redirect', 200, {}],
    ['whose redirect is for shared caches', 302, PUBLIC],
  ])('with latest %s sets no cookie', async (_, status, headers) => {
    const { run, respond } = (await newShop()).open('GET', { guarantee: 'latest' })
    await run(findOrder)

    expect(respond(status, headers).getSetCookie()).toEqual([])
  })

  test('that is latest only as a precaution sets no cookie', async () => {
    const { session, run, respond } = (await newShop({}, { headers: { accept: 'text/event-stream' } })).open('GET')
    await run(findOrder)

    expect(session.lastOutcome).toMatchObject({ guarantee: 'latest' })
    expect(respond(302).getSetCookie()).toEqual([])
  })
})
