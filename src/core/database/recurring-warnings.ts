/** Logs problems that every request may have again, without flooding the log. */
import { publish } from '../events/events.js'
import type { OperatorLog } from '../events/operator-log.js'
import type { Clock } from '../support/clock.js'

const PERIOD_MS = 60_000
const MAX_LINES = 10

/**
 * Returns a function that logs each message once a minute, and at most ten messages a minute. Every call publishes a
 * `tidemark:warning` event.
 */
export function recurringWarnings(db: string, log: OperatorLog, clock: Clock): (message: string) => void {
  const logged = new Set<string>()
  let since = clock.now()
  return message => {
    if (clock.now() - since >= PERIOD_MS) {
      since = clock.now()
      logged.clear()
    }
    if (logged.has(message) || logged.size >= MAX_LINES) return publish('tidemark:warning', () => ({ db, message }))
    logged.add(message)
    log.warn(message)
  }
}
