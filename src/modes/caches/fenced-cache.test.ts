import { expect, test } from 'vitest'
import { SECRET } from '../../../test/core/fixtures.ts'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Session, type SessionContext } from '../sessions/session/session.ts'
import { TokenCodec } from '../sessions/token/codec.ts'
import { memoryCacheStore } from './cache-store.ts'
import { fencedCache } from './fenced-cache.ts'

/** Makes a position from entries such as `shop/eu/1:5`: the fifth write of that log. */
function at(...texts: readonly string[]): Position {
  return Position.of(
    texts.map(text => {
      const [timeline, offset] = text.split(':') as [string, string]
      return { lineage: timeline, offset: BigInt(offset) }
    }),
  )
}

class TestSession extends Session {
  readonly #context: SessionContext
  constructor(context: SessionContext, origin?: Session) {
    super(context, undefined, {}, origin)
    this.#context = context
  }
  fork(): TestSession {
    return new TestSession(this.#context, this)
  }
}

function bench(keptOf?: SessionContext['keptOf']) {
  const clock = new VirtualClock()
  const context: SessionContext = { codec: new TokenCodec({ secret: SECRET, clock }), clock, ...(keptOf && { keptOf }) }
  const store = memoryCacheStore({ now: () => clock.now() })
  const cache = fencedCache(store, { clock })
  const fillLate = async (value: string, staleMs: number, ...applied: readonly string[]) => {
    const load = async (session: TestSession) => {
      session.served.readFrom(at(...applied), staleMs)
      return value
    }
    await cache.get(new TestSession(context), 'k', load)
    return (await store.get('k'))?.includes(`"value":"${value}"`) === true
  }
  return {
    /** Invalidates the key in a session that has written up to the given position. */
    invalidate: async (...written: readonly string[]) => {
      const author = new TestSession(context)
      author.wrote(at(...written))
      expect(await cache.invalidate(author, 'k')).toBe(true)
    },
    /** Reads the value from a node that has applied the given position. Returns whether the cache then holds it. */
    fill: (value: string, ...applied: readonly string[]) => fillLate(value, 0, ...applied),
    /** As `fill`, from a node that is `staleMs` behind the primary. */
    fillLate,
    clock,
  }
}

const [EU, US] = ['shop/eu/1', 'shop/us/1']

test('after invalidations in two regions, a value must include both positions to be stored', async () => {
  const { invalidate, fill } = bench()
  await invalidate(`${EU}:5`)
  await invalidate(`${US}:7`)
  expect(await fill('without the first', `${EU}:4`, `${US}:7`)).toBe(false)
  expect(await fill('without the second', `${EU}:5`, `${US}:6`)).toBe(false)
  expect(await fill('with both', `${EU}:5`, `${US}:7`)).toBe(true)
})

test('an invalidation that replaces a value keeps the earlier invalidation in force', async () => {
  const { invalidate, fill } = bench()
  await invalidate(`${EU}:5`)
  expect(await fill('first', `${EU}:5`, `${US}:6`)).toBe(true)
  await invalidate(`${US}:7`)
  expect(await fill('without the first invalidation', `${EU}:4`, `${US}:7`)).toBe(false)
  expect(await fill('with both', `${EU}:5`, `${US}:7`)).toBe(true)
})

test('after another invalidation, a value need not include a lost write', async () => {
  const { invalidate, fill } = bench(async position => position.without(at(`${EU}:5`)))
  await invalidate(`${EU}:5`)
  await invalidate(`${US}:7`)
  expect(await fill('as it is now', `${EU}:4`, `${US}:7`)).toBe(true)
})

test('the old value does not come back when the new one has expired', async () => {
  const { invalidate, fill, fillLate, clock } = bench()
  // For an LRU cache, an entry of time 0 never expires.
  await clock.advance(1)
  await invalidate(`${EU}:5`)
  expect(await fill('new', `${EU}:5`)).toBe(true)
  await clock.advance(61_000)
  expect(await fillLate('old', 62_000, `${EU}:4`)).toBe(false)
  expect(await fill('new', `${EU}:5`)).toBe(true)
})
