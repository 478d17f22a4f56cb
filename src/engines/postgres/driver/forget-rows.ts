/**
 * Lets a statement's rows and values die young.
 *
 * With `query_timeout`, the driver assigns a new function straight to `query.callback`. V8 allocates such a function in the old
 * generation, so all that it can reach survives until the next full collection: the query, its result, and our callback with its
 * caller's state. The sender therefore drops its callback once it has been called, and empties the finished query.
 */
import type { Connection } from './driver-query.ts'

/** Private members of the driver. If it renames them, rows only live longer. */
export interface SentQuery {
  values: unknown
  _result: unknown
  _results: unknown
  on(event: 'end', listener: (this: SentQuery) => void): void
}

interface Queues {
  readonly _queryQueue?: readonly SentQuery[]
  readonly _sentQueryQueue?: readonly SentQuery[]
  readonly _activeQuery?: SentQuery | null
}

/** The driver's object for the statement that was just passed to `query()`, unless a wrapper has delayed that. */
export function newestQuery(connection: Connection): SentQuery | undefined {
  const { _queryQueue, _sentQueryQueue, _activeQuery } = connection as Queues
  return _queryQueue?.at(-1) ?? _sentQueryQueue?.at(-1) ?? _activeQuery ?? undefined
}

/** Whether the driver has just written a statement with this array of values. If it renames its members, the answer is no. */
export function hasSerialized(connection: Connection, values: readonly unknown[]): boolean {
  const { _queryQueue, _sentQueryQueue, _activeQuery } = connection as Queues
  return (
    _queryQueue?.length === 0 &&
    (_activeQuery?.values === values || _sentQueryQueue?.some(sent => sent.values === values) === true)
  )
}

/**
 * Call it from the callback of a statement that has succeeded. After an error such as a timeout, the query may still get rows.
 * The driver emits `end` after the callback, so tracers see the whole query.
 */
export function forgetRows(query: SentQuery | undefined, result: unknown): void {
  if (result !== undefined && query?._results === result) query.on('end', empty)
}

function empty(this: SentQuery): void {
  this.values = this._result = this._results = undefined
}
