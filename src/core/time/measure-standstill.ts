import type { Clock } from './clock.ts'

/**
 * Begins to watch whether this process runs, with a timer every `tickMs`. The returned function ends that, and returns the
 * milliseconds for which the process was frozen or blocked meanwhile. It may miss `tickMs` of each block.
 */
export function measureStandstill(clock: Clock, tickMs: number): () => number {
  let dueAt = clock.now() + tickMs
  let earlierMs = 0
  const standstillMs = () => earlierMs + Math.max(0, clock.now() - dueAt)

  const tick = () => {
    earlierMs = standstillMs()
    dueAt = clock.now() + tickMs
    timer = clock.setTimer(tick, tickMs)
  }

  let timer = clock.setTimer(tick, tickMs)
  return () => {
    timer.cancel()
    return standstillMs()
  }
}
