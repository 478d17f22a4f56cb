import type { Clock } from './clock.ts'
import { measureStandstill } from './measure-standstill.ts'

const TICK_MS = 20

/**
 * Begins to measure how long a server keeps this process waiting. The returned function ends that, and gives milliseconds.
 * While the event loop is blocked, an answer may lie unread. So that time does not count.
 */
export function stopwatch(clock: Clock): () => number {
  const begunAt = clock.now()
  const standstillMs = measureStandstill(clock, TICK_MS)
  return () => clock.now() - begunAt - standstillMs()
}
