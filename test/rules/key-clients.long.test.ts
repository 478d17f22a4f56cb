/**
 * Clients that send an API key and keep no token. Each request looks its key up on the primary, and then names its user.
 * The replica is paused throughout, and lacks a commit. So a read that needs the primary's position runs on the primary.
 */

import { beforeAll, describe, expect, test } from 'vitest'
import { memoryTokenStore, type TokenStore } from '../../src/index.ts'
import { inside } from '../support/inside.ts'
import { afterChecks } from '../support/replicas.ts'
import { until } from '../support/until.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'
import { openShop, openShops, type Path, type Shop, type Side } from './two-pools/shops.ts'

const headers = { authorization: 'Bearer key' }
const insert = () => `INSERT INTO notes VALUES (${newId()})`
const warningsOf = ({ log }: Shop) => log.filter(line => line.includes('before identify()'))

/** A store that has the users' positions, but whose lookups fail. */
const unreadable = (store: TokenStore): TokenStore => ({
  raise: (...stored) => store.raise(...stored),
  get: () => Promise.reject(new Error('the store is down')),
})

describeRule('clients with a key', {}, servers => {
  const where = `SELECT port FROM ${servers.here}`
  const store = memoryTokenStore()
  /** Users whose stored positions the replica has. Each story takes its own, because a write would change that. */
  const settledUsers = Array.from({ length: 100 }, (_, index) => `settled-${index}`)
  let shops: Shop[]
  let withoutStore: Shop
  let withStoreDown: Shop
  let readingEarly: Shop

  const read = async ({ send }: Path, side: Side) => servers.nodeAt((await send(side, where))[0].port)

  beforeAll(async () => {
    shops = await openShops(servers, { store })
    withoutStore = await openShop(servers)
    withStoreDown = await openShop(servers, { store: unreadable(store) })
    readingEarly = await openShop(servers, { store })
    const all = [...shops, withoutStore, withStoreDown, readingEarly]

    for (const path of all.flatMap(({ paths }) => paths)) {
      await until(async () => (await read(path, 'replica')) === REPLICA, `the replica serves ${path.name}`)
    }
    const [first] = shops[0].paths
    await first.db.session(undefined, { user: 'first' }).run(() => first.send('primary', insert()))
    const position = (await store.get('first'))!
    for (const user of settledUsers) await store.raise(user, position)

    await servers.cluster.caughtUp()
    for (const { paths } of [...shops, readingEarly]) {
      await until(async () => (await page(paths[0], 'first')) === REPLICA, 'the replica is known to have the stored position')
    }
    await servers.cluster.pause(REPLICA)
    await servers.cluster.query('primary', insert())
    return () => Promise.all(all.map(shop => shop.close()))
  })

  /** One request of `user`. Only the primary is certain to have a key that was created a moment ago. */
  function request<T>(path: Path, user: string | undefined, work: () => Promise<T>, method = 'GET'): Promise<T> {
    async function handle() {
      expect(await read(path, 'primary')).toBe('primary')
      await path.db.currentSession!.identify(user)
      return work()
    }
    return path.site.request(new Map(), handle, { method, headers })
  }

  const page = (path: Path, user: string | undefined, method?: string) => request(path, user, () => read(path, 'replica'), method)

  /** Runs `story` on each path, with a user whose writes the replica has. */
  async function expectOf(story: (path: Path, user: string) => Promise<unknown>, expected: unknown, chosen = shops) {
    for (const path of chosen.flatMap(({ paths }) => paths)) {
      const { result } = await afterChecks(() => story(path, settledUsers.pop()!))
      expect.soft(result, path.name).toEqual(expected)
    }
  }

  test('the lookup moves no read, in this request or the next', async () => {
    const story = async (path: Path, user: string) => [
      await page(path, user),
      await page(path, user, 'POST'),
      await page(path, user),
    ]
    await expectOf(story, [REPLICA, REPLICA, REPLICA])
  })

  test('the lookup gives the client no token', async () => {
    async function story(path: Path) {
      const cookies = new Map<string, string>()
      await path.site.request(cookies, () => read(path, 'primary'), { headers })
      return [...cookies.keys()]
    }
    await expectOf(story, [], [withoutStore])
  })

  test("a write moves its author's reads", async () => {
    async function story(path: Path, user: string) {
      await request(path, user, () => path.send('primary', insert()), 'POST')
      return [await page(path, user), await page(path, 'first')]
    }
    await expectOf(story, ['primary', REPLICA])
  })

  describe('a client whose writes are unknown misses none', () => {
    test('without a store', () => expectOf(page, 'primary', [withoutStore]))
    test('with the store down', () => expectOf(page, 'primary', [withStoreDown]))
    test('if the store does not know the user', () => expectOf((path, user) => page(path, `not-${user}`), 'primary'))
    test('if the request names no user', () => expectOf(path => page(path, undefined), 'primary'))

    test("nor does a job that gets the request's token", async () => {
      async function story(path: Path) {
        const token = await request(path, undefined, async () => path.db.currentSession!.token())
        return path.db.session(token).run(() => read(path, 'replica'))
      }
      await expectOf(story, 'primary', [shops[0]])
    })
  })

  test('with monotonic reads, no later read is older than the lookup', async () => {
    function story(path: Path, user: string) {
      async function handle() {
        path.db.currentSession!.setGuarantee('monotonic-reads')
        await read(path, 'primary')
        await path.db.currentSession!.identify(user)
        return read(path, 'replica')
      }
      return path.site.request(new Map(), handle, { headers })
    }
    await expectOf(story, 'primary', [shops[0]])
  })

  test('a read through the primary pool still settles an in-doubt commit', async () => {
    const [path] = withoutStore.paths
    const session = path.db.session()
    inside(session).causal.doubt()

    await session.run(() => read(path, 'primary'))

    expect(session.history.uncertain).toBe(false)
  })

  test('a lookup through the read pool moves the reads, which is logged once with remedies that work', async () => {
    const [path] = readingEarly.paths
    function pageAfter(lookUp: () => Promise<unknown>) {
      async function handle() {
        await lookUp()
        await path.db.currentSession!.identify(settledUsers.pop())
        return read(path, 'replica')
      }
      return afterChecks(() => path.site.request(new Map(), handle, { headers })).then(({ result }) => result)
    }
    const onReadPool = () => read(path, 'replica')

    expect(await pageAfter(() => path.db.background.run(onReadPool))).toBe(REPLICA)
    expect([...shops, withStoreDown, readingEarly].flatMap(warningsOf)).toEqual([])

    expect([await pageAfter(onReadPool), await pageAfter(onReadPool)]).toEqual(['primary', 'primary'])
    expect(warningsOf(readingEarly)).toEqual([expect.stringMatching(/GET \/: .*db\.primary\.pool.*db\.background\.run\(\)/)])
  })
})
