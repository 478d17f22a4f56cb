import { type Clock, systemClock } from '../../src/core/support/clock.js'

/** The real clock, with a `freeze` that has the effect of stopping the process: time passes, and then the overdue timers run. */
export function freezableClock(): Clock & { freeze(ms: number): void } {
  let skippedMs = 0
  const now = () => systemClock.now() + skippedMs
  const timers = new Set<{ readonly dueAt: number; run(): void }>()
  return {
    ...systemClock,
    now,
    setTimer(callback, delayMs, options) {
      const cancel = () => {
        real.cancel()
        return timers.delete(timer)
      }
      const timer = { dueAt: now() + delayMs, run: (): void => void (cancel() && callback()) }
      const real = systemClock.setTimer(timer.run, delayMs, options)
      timers.add(timer)
      return { cancel }
    },
    freeze(ms) {
      skippedMs += ms
      for (const timer of [...timers].sort((a, b) => a.dueAt - b.dueAt)) if (timer.dueAt <= now()) timer.run()
    },
  }
}
