import { expect, test } from 'vitest'
import { ServerClock } from './server-clock.ts'

const EPOCH = 1_800_000_000_000

/** A clock with this offset, which has answered at these times: when the query was sent, read and answered. */
function clockOf(offsetMs, ...answers) {
  const clock = new ServerClock()
  for (const [sentAt, readAt, receivedAt] of answers) clock.note({ sentAt, receivedAt, wallClockMs: EPOCH + readAt + offsetMs })
  return clock
}

test('equal clocks show no skew, however unequal their round trips are', () => {
  expect(clockOf(0, [0, 99, 100]).skewFrom(clockOf(0, [0, 0, 1]), 100)).toBe(0)
  expect(clockOf(0, [0, 1, 100]).skewFrom(clockOf(0, [99, 100, 100]), 100)).toBe(0)
})

test('a slow answer does not hide the skew that a quick one has shown', () => {
  const replica = clockOf(-20, [0, 0.5, 1], [100, 190, 200])
  expect(replica.skewFrom(clockOf(0, [199, 199.5, 200]), 200)).toBeCloseTo(-19, 0)
})

test('old answers prove less, because clocks drift', () => {
  const [replica, primary] = [clockOf(-20, [0, 0, 0]), clockOf(0, [0, 0, 0])]
  expect(replica.skewFrom(primary, 0)).toBe(-20)
  expect(replica.skewFrom(primary, 60_000)).toBe(0)
})

test.each([-3_000, 3_000])('a clock that is set by %i ms is noticed by its next answer', stepMs => {
  const replica = clockOf(0, [0, 0, 0])
  replica.note({ sentAt: 100, receivedAt: 100, wallClockMs: EPOCH + 100 + stepMs })
  expect(replica.skewFrom(clockOf(0, [100, 100, 100]), 100)).toBe(stepMs)
})
