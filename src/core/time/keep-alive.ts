/** Lets a caller wait for background work, which by itself does not keep the process alive. */
import type { Clock } from './clock.ts'

/** The longest time that a timer can run. */
const FOR_EVER_MS = 2 ** 31 - 1

/** Keeps the process alive until `work` has settled. Returns `work`. */
export function keepAliveFor<T>(clock: Clock, work: Promise<T>): Promise<T> {
  const timer = clock.setTimer(() => {}, FOR_EVER_MS, { keepAlive: true })
  const end = () => timer.cancel()
  work.then(end, end)
  return work
}
