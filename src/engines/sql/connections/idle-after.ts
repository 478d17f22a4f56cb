/**
 * Lets Tidemark's own connections end before the pool's. A serverless host suspends a process as soon as its pool's idle time
 * is over, and a suspended process closes nothing.
 */
import { DATABASE_DEFAULTS } from '../../../database/database-config.ts'

/** The monitor rests only after its next poll. That poll and the closing have this long. */
const CLOSING_MS = 1_000
/** With less, a process with a few requests a second would connect to every server again and again. */
const MIN_MS = 1_000

/** The default of `idleAfterMs`. `poolIdleMs`: after this time the pools have closed their last connection. */
export function idleAfterMsFor(poolIdleMs: number): number {
  return Math.min(DATABASE_DEFAULTS.idleAfterMs, Math.max(MIN_MS, poolIdleMs - CLOSING_MS))
}
