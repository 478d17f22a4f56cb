import { expect, test } from 'vitest'
import { Position } from '../../../core/position/position.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { StoredPositions } from './stored-positions.ts'
import { memoryTokenStore, type TokenStore } from './token-store.ts'

const at = (offset: number) => Position.at('a', BigInt(offset))
const never = () => new Promise<never>(() => {})

/** A store whose methods hang while `hangs` names them. */
function bench() {
  const clock = new VirtualClock()
  const kept = memoryTokenStore()
  const hangs = new Set<keyof TokenStore>()
  const calls: string[] = []
  const through = <T>(name: keyof TokenStore, work: () => Promise<T>) => {
    calls.push(name)
    return hangs.has(name) ? never() : work()
  }
  const reporters = new Set<string>()
  const store: TokenStore = {
    get: user => through('get', () => kept.get(user)),
    raise: (...args) => through('raise', () => kept.raise(...args)),
    incomplete: (reporter, isIncomplete) =>
      through('incomplete', async () => void (isIncomplete ? reporters.add(reporter) : reporters.delete(reporter))),
  }
  const stored = new StoredPositions(store, clock, 100)
  /** For how long `work` makes its caller wait, at most `limitMs`. */
  const waits = async (work: Promise<unknown>, limitMs = 10_000) => {
    const begun = clock.now()
    let ended: number | undefined
    void work.then(() => {
      ended = clock.now()
    })
    for (let ms = 0; ended === undefined && ms < limitMs; ms += 10) await clock.advance(ms === 0 ? 0 : 10)
    return (ended ?? Number.POSITIVE_INFINITY) - begun
  }
  return { clock, kept, hangs, calls, reporters, stored, waits }
}

test('a write whose position cannot be stored waits until the store knows that positions are missing; later writes do not wait', async () => {
  const { clock, kept, hangs, reporters, stored, waits } = bench()
  hangs.add('raise')
  expect(await waits(stored.raise('ann', at(1)))).toBe(500)
  expect(reporters.size).toBe(1)
  expect(await waits(stored.raise('bob', at(2)))).toBe(0)
  await clock.advance(20_000)
  expect(reporters.size).toBe(1)
  hangs.clear()
  await clock.advance(6_000)
  expect([await kept.get('ann'), await kept.get('bob')]).toEqual([at(1), at(2)])
  expect([reporters.size, clock.pendingTimers]).toEqual([0, 0])
})

test('a store that is down delays the first write for a bounded time, and no other', async () => {
  const { clock, kept, hangs, stored, waits } = bench()
  hangs.add('raise').add('incomplete')
  expect(await waits(stored.raise('ann', at(1)))).toBe(1_500)
  expect(await waits(stored.raise('ann', at(2)))).toBe(0)
  hangs.clear()
  await clock.advance(6_000)
  expect(await kept.get('ann')).toEqual(at(2))
})

test('when all positions are stored, writes wait for the store again, and the next problem is reported anew', async () => {
  const { clock, hangs, reporters, stored, waits } = bench()
  hangs.add('raise')
  await waits(stored.raise('ann', at(1)))
  hangs.clear()
  await clock.advance(6_000)
  expect(reporters.size).toBe(0)
  hangs.add('raise')
  expect(await waits(stored.raise('bob', at(2)))).toBe(500)
  expect(reporters.size).toBe(1)
})

test('if too many positions are missing, the store forgets all users in the end', async () => {
  const { clock, hangs, reporters, stored, waits } = bench()
  hangs.add('raise')
  await waits(stored.raise('ann', at(1)))
  for (let i = 0; i < 10_000; i++) void stored.raise(`user ${i}`, at(1))
  hangs.clear()
  await clock.advance(20_000)
  expect(reporters.size).toBe(1)
})

test('after a failed look-up, only one look-up at a time waits for the store', async () => {
  const { clock, kept, hangs, calls, stored, waits } = bench()
  await kept.raise('ann', at(1))
  hangs.add('get')
  expect(await waits(stored.get('ann'))).toBe(100)
  calls.length = 0
  expect(await waits(Promise.all(Array.from({ length: 50 }, () => stored.get('ann'))))).toBe(0)
  expect(calls).toEqual([])
  await clock.advance(250)
  expect(await waits(Promise.all(Array.from({ length: 50 }, () => stored.get('ann'))))).toBe(100)
  expect(calls).toEqual(['get'])
  hangs.clear()
  await clock.advance(250)
  expect(await stored.get('ann')).toEqual(at(1))
  expect(await stored.get('ann')).toEqual(at(1))
})
