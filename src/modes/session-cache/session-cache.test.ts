import { describe, expect, test } from 'vitest'
import { T1, T2 } from '../../../test/core/fixtures.ts'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import type { CacheEntry } from './cache-entry.ts'
import { SessionCaches } from './session-cache.ts'

const at = (offset: number, timeline = T1) => Position.at(timeline, BigInt(offset))
const entry = (n: number, position = at(n)): CacheEntry => ({ rows: [{ n }], position, storedAt: 0 })
const shown = (caches: SessionCaches, author: string | object, key: string) => caches.get(author, key)?.rows[0]?.n

/** A load that ends when the test says so. */
function gate() {
  let open!: (value: string) => void
  let fail!: (error: Error) => void
  const ended = new Promise<string>((resolve, reject) => {
    open = resolve
    fail = reject
  })
  let loads = 0
  return {
    get loads() {
      return loads
    },
    open,
    fail,
    load: () => {
      loads++
      return ended
    },
  }
}

describe('isolation', () => {
  test('the same key holds different values for different users and anonymous sessions', () => {
    const caches = new SessionCaches()
    const [one, other] = [{}, {}]
    caches.put('user ann', 'profile', entry(1))
    caches.put('user bob', 'profile', entry(2))
    caches.put(one, 'profile', entry(3))
    expect([shown(caches, 'user ann', 'profile'), shown(caches, 'user bob', 'profile')]).toEqual([1, 2])
    expect([shown(caches, one, 'profile'), shown(caches, other, 'profile')]).toEqual([3, undefined])
    caches.delete('user ann', 'profile')
    expect([shown(caches, 'user ann', 'profile'), shown(caches, 'user bob', 'profile')]).toEqual([undefined, 2])
  })

  test("an author does not share another author's load", async () => {
    const caches = new SessionCaches()
    const [ann, bob] = [gate(), gate()]
    const answers = [
      caches.loadOnce('user ann', 'profile', at(1), ann.load),
      caches.loadOnce('user bob', 'profile', at(1), bob.load),
    ]
    ann.open('of ann')
    bob.open('of bob')
    expect(await Promise.all(answers)).toEqual(['of ann', 'of bob'])
  })
})

describe('bounds', () => {
  test('of one author, the least recently used value is dropped', () => {
    const caches = new SessionCaches({ maxEntries: 2 })
    for (const key of ['a', 'b']) caches.put('user ann', key, entry(1))
    caches.get('user ann', 'a')
    caches.put('user ann', 'c', entry(1))
    expect(['a', 'b', 'c'].map(key => shown(caches, 'user ann', key))).toEqual([1, undefined, 1])
  })

  test('the least recently used author is dropped with all values', () => {
    const caches = new SessionCaches({ maxSessions: 2 })
    for (const author of ['ann', 'bob']) caches.put(author, 'a', entry(1))
    caches.get('ann', 'a')
    caches.put('eve', 'a', entry(1))
    expect(['ann', 'bob', 'eve'].map(author => shown(caches, author, 'a'))).toEqual([1, undefined, 1])
  })
})

describe('put keeps the newer value', () => {
  test('in whatever order the values arrive', () => {
    for (const [first, second] of [
      [1, 2],
      [2, 1],
    ] as const) {
      const caches = new SessionCaches()
      caches.put('ann', 'a', entry(first))
      caches.put('ann', 'a', entry(second))
      expect(shown(caches, 'ann', 'a')).toBe(2)
    }
  })

  test('and drops both when their positions are incomparable', () => {
    const caches = new SessionCaches()
    caches.put('ann', 'a', entry(1, at(9, T1)))
    caches.put('ann', 'a', entry(2, at(5, T2)))
    expect(shown(caches, 'ann', 'a')).toBeUndefined()
  })
})

describe('shared loads', () => {
  test('a caller that needs no more than a running load is sure to see shares it', async () => {
    const caches = new SessionCaches()
    const gated = gate()
    const all = [5, 5, 3, 0].map(offset => caches.loadOnce('ann', 'a', offset ? at(offset) : Position.zero, gated.load))
    expect(gated.loads).toBe(1)
    gated.open('value')
    expect(await Promise.all(all)).toEqual(['value', 'value', 'value', 'value'])
  })

  test('a caller that needs more starts another load, which later callers share', async () => {
    const caches = new SessionCaches()
    const [old, newer] = [gate(), gate()]
    const first = caches.loadOnce('ann', 'a', at(5), old.load)
    const second = caches.loadOnce('ann', 'a', at(6), newer.load)
    expect([old.loads, newer.loads]).toEqual([1, 1])
    old.open('old')
    expect(await first).toBe('old')
    const third = caches.loadOnce('ann', 'a', at(6), newer.load)
    expect(newer.loads).toBe(1)
    newer.open('new')
    expect(await Promise.all([second, third])).toEqual(['new', 'new'])
  })

  test('another key has its own load, and a finished load is not shared', async () => {
    const caches = new SessionCaches()
    const [a, b, again] = [gate(), gate(), gate()]
    const failed = caches.loadOnce('ann', 'a', at(5), a.load)
    void caches.loadOnce('ann', 'b', at(5), b.load)
    expect(b.loads).toBe(1)
    a.fail(new Error('cut'))
    await expect(failed).rejects.toThrow('cut')
    void caches.loadOnce('ann', 'a', at(5), again.load)
    expect(again.loads).toBe(1)
  })
})

describe('expired values', () => {
  let copies = 0

  /** Uses a new copy of the module, because other tests of this process create rungs with long lifetimes. */
  async function newCaches() {
    const path = `./session-cache.ts?copy=${++copies}`
    const { SessionCaches: Caches, sessionCache } = await import(path)
    const clock = new VirtualClock()
    const caches = new Caches({}, clock)
    const put = (author: string, key: string) => caches.put(author, key, { ...entry(1), storedAt: clock.now() })
    return { caches, clock, put, sessionCache }
  }

  test('are freed by one timer, which ends with the last value', async () => {
    const { caches, clock, put } = await newCaches()
    put('ann', 'old')
    put('bob', 'old')
    await clock.advance(9_000)
    put('ann', 'new')
    expect([shown(caches, 'ann', 'old'), clock.pendingTimers]).toEqual([1, 1])

    await clock.advance(3_000)
    expect([shown(caches, 'ann', 'old'), shown(caches, 'bob', 'old')]).toEqual([undefined, undefined])
    expect(shown(caches, 'ann', 'new')).toBe(1)

    await clock.advance(10_000)
    expect([shown(caches, 'ann', 'new'), clock.pendingTimers]).toEqual([undefined, 0])
  })

  test('stay for as long as any rung may serve them', async () => {
    const { caches, clock, put, sessionCache } = await newCaches()
    sessionCache({ ttlMs: 60_000 })
    sessionCache({ ttlMs: 100 })
    put('ann', 'a')

    await clock.advance(59_000)
    expect(shown(caches, 'ann', 'a')).toBe(1)
    await clock.advance(3_000)
    expect(shown(caches, 'ann', 'a')).toBeUndefined()
  })
})
