/**
 * Each kind of client and request, as tests for any adapter. The application has the route of `apps/rules-handler.ts`, and
 * takes its `user` from the header `x-user`. The table is `rule_notes (id int)`.
 */
import { beforeAll, expect, test } from 'vitest'
import { withConsistency } from '../../src/http/fetch.ts'
import { CookieJar } from '../../src/verify/paths/cookie-jar.ts'

export interface Stage {
  /** The URL of the route. */
  readonly url: string
  /** Has one replica. */
  readonly cluster: { pause(node: string): Promise<unknown>; resume(node: string): Promise<unknown> }
}

let notes = 0
const BEARER = { authorization: 'Bearer ann' }

export function testRequestRules(stage: () => Stage, hasStore: boolean): void {
  const client = (send = fetch, headers = {}) => {
    const open = (what: string, id: number, method = 'GET') => send(`${stage().url}?do=${what}&id=${id}`, { method, headers })
    const call = async (what: string, id: number, method?: string) => (await open(what, id, method)).json()
    const write = async (id = ++notes) => call('write', id, 'POST').then(() => id)
    return { open, call, write, read: (id: number, method?: string) => call('read', id, method) }
  }
  const browser = (headers = {}) => client(new CookieJar().fetch, headers)
  const visitor = client()
  const onPrimary = (reason: string) => ({ found: true, rung: 'primary', reason })
  const MISSES = { found: false, rung: 'replica' }
  let returning: ReturnType<typeof client>
  const stored = client(fetch, { ...BEARER, 'x-user': 'sam' })

  beforeAll(async () => {
    await stage().cluster.resume('replica-1')
    returning = client(withConsistency(fetch, { origins: [new URL(stage().url).origin] }), BEARER)
    await stored.write()
    for (const each of [visitor, returning, ...(hasStore ? [stored] : [])]) {
      while ((await each.read(0)).rung !== 'replica');
    }
    await stage().cluster.pause('replica-1')
  })

  test('the control: a visitor stays on the replica, and misses the write of another', async () => {
    expect(await visitor.read(await browser().write())).toMatchObject(MISSES)
  })

  test('a browser with a login cookie stays on the replica', async () => {
    expect(await client(fetch, { cookie: 'login=bob' }).read(await visitor.write())).toMatchObject(MISSES)
  })

  test('a browser sees its write', async () => {
    const ann = browser()
    expect(await ann.read(await ann.write())).toMatchObject({ ...onPrimary('behind'), fallback: 'behind' })
  })

  test.each(['POST', 'PUT', 'PATCH', 'DELETE'])('a %s sees the write of another, and is no fallback', async method => {
    const seen = await browser().read(await visitor.write(), method)
    expect(seen).toMatchObject({ ...onPrimary('may-write'), guarantee: 'latest' })
    expect(seen.fallback).toBeUndefined()
  })

  test.each([BEARER, { 'x-api-key': 'k' }])('a client with %o and no token sees its write', async headers => {
    const script = client(fetch, headers)
    const seen = await script.read(await script.write())
    expect(seen).toMatchObject(onPrimary('no-token'))
    expect(seen.fallback).toBeUndefined()
  })

  test('a bearer client that returns its token stays on the replica', async () => {
    expect(await returning.read(await visitor.write())).toMatchObject(MISSES)
  })

  test(`a known user without a token sees her write, by ${hasStore ? 'the store' : 'the primary'}`, async () => {
    expect(await stored.read(await visitor.write())).toMatchObject(hasStore ? MISSES : onPrimary('no-token'))
    expect(await stored.read(await stored.write())).toMatchObject(onPrimary(hasStore ? 'behind' : 'no-token'))
  })

  test.each([
    ['an event stream sees a later write', 'events', { 'x-user': 'eve' }, onPrimary('outlives-request')],
    ['work after the response sees a later write', 'after', {}, onPrimary('outlives-request')],
    ['a streamed page stays on the replica', 'page', {}, MISSES],
  ])('%s', async (_, what, headers, expected) => {
    const [user, id] = [browser(headers), ++notes]
    const response = await user.open(what, id)
    if (what === 'after') await response.text()
    await user.write(id)
    expect(await visitor.call('release', id)).toMatchObject(expected)
    if (what !== 'after') await response.text()
  })

  test('the application says otherwise, in both directions', async () => {
    const id = await visitor.write()
    expect(await visitor.call('read&guarantee=read-your-writes', id, 'POST')).toMatchObject(MISSES)
    expect(await visitor.call('read&guarantee=latest', id)).toMatchObject({ found: true, guarantee: 'latest' })
    expect(await client(fetch, BEARER).call('read&guarantee=read-your-writes', id, 'POST')).toMatchObject(onPrimary('no-token'))
  })
}
