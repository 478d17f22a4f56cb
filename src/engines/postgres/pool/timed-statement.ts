/**
 * Applies `query_timeout` to a statement on a connection that a client keeps.
 *
 * At a time-out, the driver closes a connection that pipelines. The client would lose its settings and locks. So
 * Tidemark cancels the statement first, and the connection stays. The driver's own timer is only the last resort.
 */
import type pg from 'pg'
import type { Connection, QueryInput } from '../driver.js'
import { DRIVER_TIMEOUT } from '../driver-errors.js'
import type { QueryOptions } from '../query-options.js'
import { timeoutOf } from '../query-timeout.js'

/** Longer than `Interrupt` waits for a cancelled statement. */
const DRIVER_LATER_MS = 2_000
const MAX_TIMER_MS = 2 ** 31 - 1

type Send<T> = (input: QueryInput, options: QueryOptions) => Promise<T>

/** Runs `send`. After the statement's time-out, rejects with the driver's error for that, once the statement has ended. */
export function sendTimed<T>(connection: Connection, input: QueryInput, options: QueryOptions, send: Send<T>): Promise<T> {
  const limitMs = timeoutOf(connection, input)
  if (limitMs === undefined) return send(input, options)
  const timeout = new AbortController()
  const timer = setTimeout(() => timeout.abort(new Error(DRIVER_TIMEOUT)), limitMs)
  const signal = options.signal === undefined ? timeout.signal : AbortSignal.any([options.signal, timeout.signal])
  const later = { value: Math.min(limitMs + DRIVER_LATER_MS, MAX_TIMER_MS), enumerable: true }
  // A copy as the driver makes it: the application's statement may be frozen, or have getters.
  const config = typeof input === 'string' ? { text: input } : input
  const copy = Object.create(Object.getPrototypeOf(config), { ...Object.getOwnPropertyDescriptors(config), query_timeout: later })
  return send(copy as pg.QueryConfig, { ...options, signal }).finally(() => {
    clearTimeout(timer)
    // Also after a success. A cancelled COMMIT succeeds although its synchronous standbys may lack it.
    timeout.signal.throwIfAborted()
  })
}
