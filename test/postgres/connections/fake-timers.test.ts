/** An application's test installs fake timers while a connection rests in the driver's pool, under a real idle timer. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting } from '../../support/database.ts'
import { freezableClock } from '../../support/freezable-clock.ts'

const HOUR = 3_600_000
let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
afterAll(() => cluster?.close())

async function restThenFake() {
  const clock = freezableClock()
  const db = await openWaiting(cluster, { clock, pool: { max: 1, idleTimeoutMillis: HOUR } })
  onTestFinished(() => db.close())
  await db.pool.query('SELECT 1')

  const timers = vi.spyOn(globalThis, 'setTimeout')
  await db.pool.query('SELECT 1')
  clock.freeze(200)
  const timer = timers.mock.results[timers.mock.calls.findLastIndex(([, ms = 0]) => ms > HOUR / 2)]!.value
  timers.mockRestore()

  // Unlike Vitest's, Jest's fake `clearTimeout` ignores a real timer.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldClearNativeTimers: false })
  onTestFinished(() => void vi.useRealTimers())
  return { db, isTimerRunning: () => !timer._destroyed }
}

test('a connection in use has no idle timer', async () => {
  const { db, isTimerRunning } = await restThenFake()
  expect(isTimerRunning()).toBe(true)

  await db.pool.query('SELECT 1')
  expect(isTimerRunning()).toBe(false)
})

test('close() leaves no idle timer', async () => {
  const { db, isTimerRunning } = await restThenFake()
  expect(isTimerRunning()).toBe(true)

  await db.close()
  expect(isTimerRunning()).toBe(false)
})
