import { describe, expect, test } from 'vitest'
import { ConfigurationError } from '../../core/support/errors.ts'
import { tokenExchange } from '../../http/exchange.ts'
import { withConsistency } from '../../http/fetch.ts'
import { memoryCacheStore } from '../../modes/caches/cache-store.ts'
import { fencedCache } from '../../modes/caches/fenced-cache.ts'
import { quorum } from '../../modes/quorum/quorum.ts'
import { SessionCaches } from '../../modes/session-cache/session-cache.ts'
import { memoryTokenStore } from '../../modes/sessions/store/token-store.ts'
import { TokenCodec } from '../../modes/sessions/token/codec.ts'
import { appliedOn } from '../../modes/strategies/applied-on.ts'
import { notReady } from '../../modes/strategies/degrade.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { sticky } from '../../modes/strategies/sticky.ts'
import { wait } from '../../modes/strategies/wait.ts'
import { nodeSpecs } from './node-specs.ts'

// Mistakes that plain JavaScript allows. Each gets an error message of its own. `npm run fuzz` found all of them, as
// TypeErrors.

const NODES = ['postgres://a@127.0.0.1:1/a']
const odd = [null, 5n, Symbol('x'), Object.create(null), [Object.create(null)]]

function refusal(work: () => unknown): string {
  try {
    work()
  } catch (error) {
    expect(error).toBeInstanceOf(ConfigurationError)
    return (error as Error).message
  }
  return 'it was taken'
}

describe('a configuration of the wrong shape', () => {
  test.each<[config: unknown, expected: RegExp]>([
    [undefined, /tidemark\(\) takes an object of options, not undefined/],
    [{ replicas: 5 }, /replicas must be a list of servers, not 5/],
    [{ nodes: [null] }, /a server must be a URL, a pg.Pool or an object of options/],
    [{ nodes: [7] }, /a server must be a URL/],
    [{ nodes: [{ url: 5 }] }, /a server: url must be a URL .*not of type number/],
    [{ nodes: [{ pool: {} }] }, /a server: pool must be a pg.Pool, not an object/],
    [{ nodes: [{ config: 'host' }] }, /a server: config must be an object/],
    [{ nodes: NODES, ladder: 5 }, /ladder must be a list of rungs .*not 5/],
    [{ nodes: NODES, ladder: [replica(), null] }, /ladder must be a list of rungs .*not a list with null/],
    [{ nodes: NODES, writePolicy: 'quorum' }, /writePolicy must be a write policy .*not "quorum"/],
    [{ nodes: NODES, guarantee: 'strong' }, /guarantee must be .*not "strong"/],
    [{ nodes: NODES, store: {} }, /store must be a token store/],
    [{ nodes: NODES, sessionCache: 5 }, /sessionCache must be an object of limits, not 5/],
    [{ nodes: NODES, clock: {} }, /clock must be a clock/],
    [{ nodes: NODES, monitor: 'postgres://a:secret@b' }, /monitor must be an object with a user, not of type string/],
    [{ nodes: NODES, monitor: {} }, /monitor: user must be a name, not undefined/],
    [{ connectionString: 'postgres://db/app' }, /no option "connectionString".*primary: /],
    [{ nodes: NODES, max: 5 }, /no option "max".*pool: \{ max/],
    [{ nodes: NODES, ssl: true }, /no option "ssl".*pool: \{ ssl/],
    [{ primary: undefined }, /no server is configured.*primary is undefined/],
    [{ nodes: NODES, monitor: { user: 'a', pasword: 'secret' } }, /monitor has no option "pasword"; did you mean password/],
    [{ nodes: NODES, pollTimeoutMs: 2 ** 31 }, /pollTimeoutMs must be a number greater than 0 and at most 2147483647/],
    [{ nodes: NODES, pollIntervalMs: Symbol('x') }, /pollIntervalMs must be .*not Symbol\(x\)/],
  ])('%o', (config, expected) => {
    expect(refusal(() => nodeSpecs(config as never))).toMatch(expected)
  })

  test('does not quote a password', () => {
    expect(refusal(() => nodeSpecs({ nodes: [{ url: ['postgres://a:secret@b'] }] } as never))).not.toContain('secret')
    expect(refusal(() => new TokenCodec({ secret: { of: 'secret' } } as never))).toMatch(/a string, or a list of strings/)
  })

  test.each(odd)('%o as an option', value => {
    const any = value as never
    for (const work of [
      () => nodeSpecs({ nodes: NODES, preset: any }),
      () => nodeSpecs({ nodes: ['postgres://a/b'], scopes: any }),
      () => nodeSpecs({ nodes: NODES, lostWrites: any }),
      () => replica({ maxLagMs: [any] as never }),
      () => wait({ budgetMs: [any] as never }),
      () => sticky({ to: any }),
      () => notReady({ retryAfterMs: [any] as never }),
      () => quorum(any),
      () => quorum(1, { timeoutMs: any }),
      () => appliedOn(any),
      () => appliedOn('any', { onTimeout: any }),
      () => fencedCache(memoryCacheStore(), { ttlMs: any }),
      () => tokenExchange({} as never, { header: any }),
      () => tokenExchange({} as never, { carrier: any }),
      () => tokenExchange({} as never, { cookie: { name: any } }),
      () => tokenExchange({} as never, { cookie: { sameSite: any } }),
      () => withConsistency(fetch, { origins: [any] }),
    ]) {
      expect(refusal(work), `${work}`).not.toBe('it was taken')
    }
  })
})

test('a cache limit that no process could hold is refused', () => {
  expect(refusal(() => memoryTokenStore({ maxUsers: 2 ** 32 }))).toMatch(/at most 10000000/)
  expect(refusal(() => memoryCacheStore({ maxEntries: 2 ** 32 }))).toMatch(/at most 10000000/)
  expect(refusal(() => new SessionCaches({ maxSessions: 0 }))).toMatch(/sessionCache: maxSessions must be a whole number .*not 0/)
})

describe('several regions', () => {
  const eu = { primary: 'postgres://app@eu-1/app', replicas: ['postgres://app@eu-2/app'] }
  const us = { primary: 'postgres://app@us-1/app' }
  const withUs = (servers: object, options: object = {}) =>
    nodeSpecs({ guarantee: 'latest', region: 'eu', regions: { eu, us: servers }, ...options })

  test('each has servers of its own', () => {
    const shared = /regions.eu and regions.us both have the server eu-2:5432\/app/
    expect(refusal(() => withUs({ nodes: ['postgres://other:secret@eu-2:5432/app?sslmode=require'] }))).toMatch(shared)
    expect(refusal(() => withUs({ nodes: [{ config: { host: 'eu-2', database: 'app' }, name: 'x' }] }))).toMatch(shared)
    expect(withUs(us)).toHaveLength(2)
    // A pooler may lead to both regions, by the name of the database.
    expect(withUs({ primary: 'postgres://app@eu-1/app_us' })).toHaveLength(2)
  })

  test('servers and their authority are given for each region', () => {
    expect(refusal(() => withUs(us, { authority: 'postgres://app@db/app' }))).toMatch(/authority belongs to one region/)
    expect(refusal(() => withUs(us, { nodes: NODES }))).toMatch(/nodes belongs to one region; give it in regions.eu/)
  })
})
