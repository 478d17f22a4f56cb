import type { Clock } from './clock.js'

/** A timer that is this late shows that the process has not run. Milliseconds. */
const OVERDUE_MS = 500

/**
 * Begins to watch whether this process runs, with a timer every `tickMs`. The returned function ends that, and says whether the
 * process was frozen or blocked meanwhile.
 */
export function freezeDetector(clock: Clock, tickMs: number): () => boolean {
  let tickedAt = clock.now()
  const isOverdue = () => clock.now() > tickedAt + tickMs + OVERDUE_MS
  const tick = () => {
    if (isOverdue()) return
    tickedAt = clock.now()
    timer = clock.setTimer(tick, tickMs)
  }
  let timer = clock.setTimer(tick, tickMs)
  return () => {
    timer.cancel()
    return isOverdue()
  }
}
