/** The driver's option `query_timeout`. A pool may have it, and a statement may have its own. */
import type { Connection, QueryInput } from './driver-query.ts'

/** An option of a query that is missing in the driver's types. */
export interface TimedQuery {
  readonly query_timeout?: number
}

/** The time-out of a statement on this connection, in milliseconds. Without `input`, that of the pool. */
export function timeoutOf({ connectionParameters }: Connection, input?: QueryInput): number | undefined {
  const limitMs = Number((input as TimedQuery | undefined)?.query_timeout || connectionParameters?.query_timeout)
  return limitMs > 0 ? limitMs : undefined
}
