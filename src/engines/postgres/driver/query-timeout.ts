/** The driver's option `query_timeout`. A pool may have it, and a statement may have its own. */
import type { Connection, QueryInput } from './driver-query.js'

/** An option of a query that is missing in the driver's types. */
export interface TimedQuery {
  readonly query_timeout?: number
}

/** The time-out of a statement on this connection, in milliseconds. Without `input`, that of the pool. */
export function timeoutOf({ connectionParameters }: Connection, input?: QueryInput): number | undefined {
  const limitMs = Number((input as TimedQuery | undefined)?.query_timeout || connectionParameters?.query_timeout)
  return limitMs > 0 ? limitMs : undefined
}

/**
 * Gives the time-out of `input` to all statements that `sendAll` sends at once. Tidemark's own questions wait behind
 * the application's statement. With the pool's shorter time-out, the driver would close the connection too early.
 */
export function withTimeoutOf(input: QueryInput, { connectionParameters: parameters }: Connection, sendAll: () => void): void {
  const own = (input as TimedQuery).query_timeout
  const ofPool = parameters?.query_timeout
  if (own && ofPool) parameters.query_timeout = own
  try {
    sendAll()
  } finally {
    if (own && ofPool) parameters.query_timeout = ofPool
  }
}
