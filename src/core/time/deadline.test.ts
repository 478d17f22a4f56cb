import { expect, test } from 'vitest'
import { freezableClock } from '../../../test/support/freezable-clock.ts'
import { setDeadline } from './deadline.ts'
import { measureStandstill } from './measure-standstill.ts'

test.each([
  ['blocks use up only a step each', [5_000, 5_000, 5_000], false],
  ['a process that is always blocked still gives up', Array(10).fill(5_000), true],
  ['a freeze ends the wait', [3_600_000], true],
])('%s', (_, blocksMs, isExpected) => {
  const clock = freezableClock()
  let isLate = false
  const timer = setDeadline(clock, () => (isLate = true), 1_000)
  for (const ms of blocksMs) clock.freeze(ms)
  timer.cancel()
  expect(isLate).toBe(isExpected)
})

test('short blocks add up to a standstill', () => {
  const clock = freezableClock()
  const standstillMs = measureStandstill(clock, 100)
  for (const ms of [400, 400, 400]) clock.freeze(ms)
  expect(standstillMs()).toBeGreaterThan(899)
})
