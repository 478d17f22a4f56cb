import { expect, test } from 'vitest'
import { Position } from '../../core/position/position.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { Arrivals } from './arrivals.ts'

test('a query for arrivals that gets no answer does not stop requests', async () => {
  const clock = new VirtualClock()
  let internalQueries = 0
  const arrived = () => {
    internalQueries++
    return new Promise<never>(() => {})
  }
  const arrivals = new Arrivals({ arrived }, clock)
  const results: unknown[] = []
  const request = () =>
    void arrivals
      .until(
        Position.at('us/1', 5n),
        () => 'eu/1',
        () => true,
      )
      .then(result => results.push(result))
  request()
  request()
  await clock.advance(5_000)
  expect(results).toEqual([undefined, undefined])
  // Later requests ask again.
  request()
  await clock.advance(5_000)
  expect(internalQueries).toBe(2)
})
