/** With a token store, the writes of a merged token reach the user's other requests, also those that bring no token. */
import { describe, expect, test, vi } from 'vitest'
import { memoryTokenStore, withoutMark } from '../../src/modes/sessions/store/token-store.ts'
import { findOrder, newShop } from './shop.ts'

async function shopOfAnn(client = {}) {
  let entries = memoryTokenStore()
  const store = { get: vi.fn(user => entries.get(user)), raise: vi.fn((...args) => entries.raise(...args)) }
  const shop = await newShop({ store: withoutMark(store) }, { user: 'ann', ...client })
  await shop.page()
  shop.cluster.resumeReplay('b')
  await shop.pass(1_000)
  shop.cluster.pauseReplay('b')

  const { run } = shop.open('GET')
  async function write(value: string, options = {}) {
    const session = shop.db.session(undefined, options)
    await run(() => session.write([['order', value]]))
    return session
  }

  async function onOtherDevice() {
    const [row] = await run(() => findOrder(shop.db.session(undefined, { user: 'ann' })))
    return row.value
  }

  /** Like the middleware, it waits for the store before it responds. */
  function request(work) {
    const workAndWait = async session => {
      await work(session)
      await session.storing
    }
    return shop.submit(workAndWait, { status: 200 })
  }

  function forget() {
    entries = memoryTokenStore()
  }

  return { ...shop, store, write, onOtherDevice, request, forget }
}

describe("another device sees a job's write", () => {
  test.each([
    ['by its token', (session, job) => session.merge(job.token())],
    ['by its session', (session, job) => session.merge(job)],
    ['by a fork', (session, job) => session.fork().merge(job.token())],
    ['by a token that is unreadable', session => session.merge('damaged')],
  ])('that was merged %s', async (_, merge) => {
    const { write, onOtherDevice, request } = await shopOfAnn()
    const job = await write('imported')
    expect(await onOtherDevice()).toBe('placed')

    await request(session => merge(session, job))
    expect(await onOtherDevice()).toBe('imported')
  })

  test('that was merged before the user was known', async () => {
    const { visitor, write, onOtherDevice, request } = await shopOfAnn()
    const job = await write('imported')
    visitor.user = undefined
    await request(session => session.merge(job.token()).identify('ann'))

    expect(await onOtherDevice()).toBe('imported')
  })

  test('although the request already had a later position', async () => {
    const { visitor, write, onOtherDevice, request } = await shopOfAnn()
    const job = await write('imported')
    visitor.user = undefined
    await request(session => session.write([['cart', 'empty']]))
    visitor.user = 'ann'
    await request(session => session.merge(job.token()))

    expect(await onOtherDevice()).toBe('imported')
  })
})

test('an old token hides no later write from a store that has forgotten the user', async () => {
  const { cluster, pass, write, onOtherDevice, request, forget } = await shopOfAnn()
  const job = await write('imported')
  cluster.resumeReplay('b')
  await pass(1_000)
  cluster.pauseReplay('b')
  await write('edited', { user: 'ann' })

  forget()
  await request(session => session.merge(job.token()))
  expect(await onOtherDevice()).toBe('edited')
})

describe('nothing is stored for', () => {
  test.each([
    ["the client's own token", session => session.merge(...session.clientTokens.accepted)],
    [
      'a job that has written nothing',
      (session, db) => session.ready().then(() => session.merge(db.session(session.token()).token())),
    ],
    ['a fork', session => session.merge(session.fork())],
  ])('%s', async (_, work) => {
    const { db, visitor, store, request } = await shopOfAnn()
    visitor.user = undefined
    await request(session => session.write([['cart', 'empty']]))
    visitor.user = 'ann'

    store.raise.mockClear()
    await request(session => work(session, db))
    expect(store.raise).not.toHaveBeenCalled()
  })

  test('a job that has run as the user', async () => {
    const { store, write, request } = await shopOfAnn()
    const job = await write('imported', { user: 'ann' })

    store.raise.mockClear()
    await request(session => session.merge(job.token()))
    expect(store.raise).not.toHaveBeenCalled()
  })
})
