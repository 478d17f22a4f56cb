import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Position } from '../../../core/position/position.ts'
import { memoryTokenStore } from './token-store.ts'

const position = fc
  .array(fc.record({ lineage: fc.constantFrom('a', 'b'), offset: fc.bigInt(0n, 9n) }), { minLength: 1, maxLength: 2 })
  .map(entries => Position.of(entries))

test('raise joins positions: the order of calls does not matter, and the store never goes back', async () => {
  await fc.assert(
    fc.property(fc.array(position, { minLength: 1 }), async raised => {
      const store = memoryTokenStore({ maxUsers: 10 })
      let all = Position.zero
      for (const each of raised) {
        await store.raise('ann', each)
        all = all.join(each)
        expect((await store.get('ann'))?.compare(all)).toBe('equal')
      }
    }),
  )
})

test('each user has a position of its own, and an unknown user has none', async () => {
  const store = memoryTokenStore()
  await store.raise('ann', Position.at('a', 1n))
  expect(await store.get('bob')).toBeUndefined()
  expect((await store.get('ann'))?.offsetIn('a')).toBe(1n)
})

test('beyond the limit the least recently used user is forgotten', async () => {
  const store = memoryTokenStore({ maxUsers: 2 })
  for (const user of ['ann', 'bob']) await store.raise(user, Position.at('a', 1n))
  await store.get('ann')
  await store.raise('cid', Position.at('a', 1n))
  const known = await Promise.all(['ann', 'bob', 'cid'].map(user => store.get(user)))
  expect(known.map(each => each !== undefined)).toEqual([true, false, true])
})
