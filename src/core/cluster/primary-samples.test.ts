import { expect, test } from 'vitest'
import { lineageOf } from '../position/timeline.ts'
import { systemClock } from '../time/clock.ts'
import { Cluster } from './cluster.ts'
import { PrimarySamples } from './primary-samples.ts'

const SYSTEM = '7000000000000000001'

function sampled() {
  const time = { now: 0, wall: 1_000_000 }
  const cluster = new Cluster([{ id: 'a' }])
  const samples = new PrimarySamples(cluster, { ...systemClock, now: () => time.now, wallNow: () => time.wall })

  /** The primary answers after 10 ms. Returns when it was asked. */
  function poll(applied: bigint, incarnation = 'first'): number {
    const sentAt = time.now + 490
    time.now += 500
    time.wall += 500
    const seen = { system: SYSTEM, epoch: 1, role: 'primary', incarnation, applied, sentAt, receivedAt: time.now } as const
    cluster.observe(cluster.node('a'), seen)
    return time.wall - 10
  }
  return { time, poll, after: (at: number) => samples.after(at)?.offsetIn(lineageOf(SYSTEM, 1)) }
}

test('a position counts from when its query was sent, not from the answer', () => {
  const { poll, after } = sampled()
  const [first, second] = [poll(10n), poll(20n)]
  expect([first - 1, first, second - 1, second].map(after)).toEqual([10n, 20n, 20n, undefined])
})

test('thinning never gives an earlier position, and keeps old ones', () => {
  const { poll, after } = sampled()
  const count = 5_000
  const times = Array.from({ length: count }, (_, i) => poll(BigInt(i)))

  for (const [i, at] of times.entries()) {
    const later = Number(after(at - 1)) - i
    expect(later).toBeGreaterThanOrEqual(0)
    expect(later).toBeLessThanOrEqual((count - i) / 5)
  }
})

test('a position from before the clock was set back does not pass for a later one', () => {
  const { time, poll, after } = sampled()
  poll(10n)
  time.wall -= 60_000
  expect(after(poll(10n) + 1_000)).toBeUndefined()
})

test('an answer that was in flight while the process was frozen does not pass for a later one', () => {
  const { time, poll, after } = sampled()
  const frozenAt = poll(10n) + 500
  time.wall += 120_000
  poll(20n)
  poll(30n)
  expect(after(frozenAt + 1_000)).toBe(30n)
})

test('positions that a restore has taken back are forgotten', () => {
  const { poll, after } = sampled()
  const [first, second] = [poll(10n), poll(30n)]
  poll(20n, 'restored')
  expect([first - 1, second - 1].map(after)).toEqual([10n, 20n])
})
