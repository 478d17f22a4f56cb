import { MAX_TIMER_MS } from '../../../core/support/kinds.ts'

/**
 * Converts an ORM's timeout for a timer. Sequelize accepts a string from the environment. Both ORMs accept a huge idle
 * timeout for "never", which Node's timers would turn into 1 ms.
 */
export function timerMs(timeout: number | string): number {
  return Math.min(Number(timeout), MAX_TIMER_MS)
}
