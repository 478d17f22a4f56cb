import { expect, onTestFinished, test, vi } from 'vitest'
import { systemClock } from './clock.ts'

test('the clock runs while an application’s test fakes the timers', async () => {
  const fired: string[] = []
  const earlier = systemClock.setTimer(() => fired.push('cancelled'), 1)
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const before = systemClock.now()
  earlier.cancel()
  setTimeout(() => fired.push('faked'), 1)
  await new Promise<void>(resolve => systemClock.setTimer(resolve, 5, { keepAlive: true }))
  await new Promise<void>(resolve => systemClock.setTimer(resolve, 5))
  await new Promise<void>(resolve => systemClock.afterTurn!(resolve))
  expect([fired, systemClock.now() > before]).toEqual([[], true])
})
