import { type Clock, systemClock } from '../../src/core/time/clock.ts'

/** The real clock, with a `freeze` that has the effect of stopping the process: time passes, and then the overdue timers run. */
export function freezableClock(): Clock & { freeze(ms: number): void } {
  // A copy, so that a test can put this clock in the place of the real one.
  const system = { ...systemClock }
  let skippedMs = 0
  const now = () => system.now() + skippedMs
  const timers = new Set<{ readonly dueAt: number; run(): void }>()
  return {
    ...system,
    now,
    setTimer(callback, delayMs, options) {
      const cancel = () => {
        real.cancel()
        return timers.delete(timer)
      }
      const timer = { dueAt: now() + delayMs, run: (): void => void (cancel() && callback()) }
      const real = system.setTimer(timer.run, delayMs, options)
      timers.add(timer)
      return { cancel }
    },
    freeze(ms) {
      skippedMs += ms
      for (const timer of [...timers].sort((a, b) => a.dueAt - b.dueAt)) if (timer.dueAt <= now()) timer.run()
    },
  }
}
