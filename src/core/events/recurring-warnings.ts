/** Logs problems that every request may have again, without flooding the log. */
import { publish } from './events.ts'
import type { OperatorLog } from './operator-log.ts'

const PERIOD_MS = 60_000
const MAX_LINES = 10

/**
 * Returns a function that logs each message once a minute, and at most ten messages of this kind a minute. Every call
 * publishes a `tidemark:warning` event.
 */
export function recurringWarnings(db: string, log: OperatorLog, kind: string): (message: string) => void {
  return message => {
    const isLogged = log.every(PERIOD_MS, { kind, subject: message, max: MAX_LINES }, message)
    if (!isLogged) publish('tidemark:warning', () => ({ db, message }))
  }
}
