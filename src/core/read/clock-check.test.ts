import { expect, test, vi } from 'vitest'
import { answer, newCluster } from '../../../test/core/fixtures.ts'
import { OperatorLog } from '../events/operator-log.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { ClockCheck } from './clock-check.ts'

/** The primary answers at once. The replica's first answer has taken `roundTripMs`, and its later ones take no time. */
async function checkOf(skewMs, { isLatest = true, roundTripMs = 0 } = {}) {
  const clock = new VirtualClock()
  await clock.advance(1_000)
  const cluster = newCluster([{ id: 'r' }])
  const observe = (id, role, offsetMs, tookMs) => {
    const sentAt = clock.now() - tookMs
    const times = { sentAt, receivedAt: clock.now(), wallClockMs: sentAt + tookMs / 2 + offsetMs }
    cluster.observe(cluster.node(id), { ...answer(role, 100, 0), ...times })
  }
  observe('p', 'primary', 0, 0)
  observe('r', 'replica', skewMs, roundTripMs)

  const monitor = { poll: vi.fn(async () => observe('r', 'replica', skewMs, 0)) }
  const log = new OperatorLog('db', { warn() {} }, clock)
  const check = new ClockCheck({ cluster, clock, monitor, log }, isLatest)
  return { allows: () => check.allows(cluster.node('r')), clock, monitor }
}

test.each([
  [0, true],
  [100, true],
  [101, false],
  [-11, false],
])('a clock that is %i ms ahead serves at once: %s', async (skewMs, serves) => {
  expect((await checkOf(skewMs)).allows()).toBe(serves)
})

test.each([true, false])('a read waits until a slightly slow clock has passed its arrival (latest: %s)', async isLatest => {
  const { allows, clock } = await checkOf(-5, { isLatest })
  expect(allows()).toBeInstanceOf(Promise)
  await clock.advance(4)
  expect(allows()).toBeInstanceOf(Promise)
  await clock.advance(2)
  expect(allows()).toBe(true)
})

test.each([
  [0, true],
  [-20, false],
])('with latest, a poll settles what slow answers leave open (skew: %i ms)', async (skewMs, serves) => {
  const { allows, monitor } = await checkOf(skewMs, { roundTripMs: 50 })
  await allows()
  expect(monitor.poll).toHaveBeenCalledOnce()
  expect(allows()).toBe(serves)
})

test('without latest, a distant replica serves with neither a poll nor a wait', async () => {
  expect((await checkOf(0, { isLatest: false, roundTripMs: 50 })).allows()).toBe(true)
})

test("behind a balanced address, the connection's server counts, but behind a pooler the worst one", () => {
  const clock = new VirtualClock()
  const cluster = newCluster([{ id: 'r', balanced: true }])
  const times = { sentAt: clock.now(), receivedAt: clock.now() }
  cluster.observe(cluster.node('p'), { ...answer('primary', 100, 0), ...times, wallClockMs: 0 })
  for (const [incarnation, wallClockMs] of Object.entries({ slow: -500, right: 0 }))
    cluster.noteServer(cluster.node('r'), { ...answer('replica', 100, 0), ...times, incarnation, wallClockMs })

  const check = new ClockCheck({ cluster, clock, log: new OperatorLog('db', { warn() {} }, clock) }, true)
  const connections = ['right', 'slow', 'unknown'].map(incarnation => ({ incarnation }))
  expect(connections.map(connection => check.allows(cluster.node('r'), connection))).toEqual([true, false, false])
  expect(check.allows(cluster.node('r'), { incarnation: 'right', pooler: {} })).toBe(false)
})
