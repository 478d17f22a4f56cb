/**
 * Applies `query_timeout` to a statement on a connection that a client keeps.
 *
 * At a time-out, the driver closes a connection that pipelines. The client would lose its settings and locks. So
 * Tidemark cancels the statement first, and the connection stays. The driver's own timer is only the last resort.
 */
import { clearTimeout, setTimeout } from '../../../core/support/timers.js'
import type { Connection, QueryInput } from '../driver/driver.js'
import { DRIVER_TIMEOUT } from '../driver/driver-errors.js'
import { timeoutOf } from '../driver/query-timeout.js'

/** Longer than `Interrupt` waits for a cancelled statement. */
const DRIVER_LATER_MS = 2_000
const MAX_TIMER_MS = 2 ** 31 - 1

export interface TimedStatement {
  /** The time-out for the driver. `undefined`: the statement has none. */
  readonly timeoutMs: number | undefined
  /** Aborts at the time-out, or with the caller's signal. */
  readonly signal: AbortSignal | undefined
  /** To be called when the statement has ended. Returns the driver's error for a time-out, if the time was up. */
  readonly stop: () => Error | undefined
}

/** Starts the timer of a statement that is about to be sent, if it has a time-out. */
export function timed(connection: Connection, input: QueryInput, signal: AbortSignal | undefined): TimedStatement {
  const limitMs = timeoutOf(connection, input)
  if (limitMs === undefined) return { timeoutMs: undefined, signal, stop: () => undefined }
  // Not `AbortSignal.any`: on Node 20, a long-lived signal would grow with each statement.
  const ended = controllerFor(connection)
  const onAbort = () => ended.abort(signal?.reason)
  if (signal?.aborted) onAbort()
  signal?.addEventListener('abort', onAbort)
  let timeout: Error | undefined
  const timer = setTimeout(() => {
    timeout = new Error(DRIVER_TIMEOUT)
    ended.abort(timeout)
  }, limitMs)
  return {
    timeoutMs: Math.min(limitMs + DRIVER_LATER_MS, MAX_TIMER_MS),
    signal: ended.signal,
    stop() {
      clearTimeout(timer)
      signal?.removeEventListener('abort', onAbort)
      return timeout
    },
  }
}

const controllers = new WeakMap<Connection, AbortController>()

/** A connection runs one statement at a time. They share a controller until it aborts, since a new one is dear. */
function controllerFor(connection: Connection): AbortController {
  if (controllers.get(connection)?.signal.aborted !== false) controllers.set(connection, new AbortController())
  return controllers.get(connection)!
}
