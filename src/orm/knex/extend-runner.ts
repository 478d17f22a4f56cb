import type { KnexRunner, ToKnexError } from './internals.ts'

/**
 * Converts errors outside of the runner's `query`, which would take a `KnexTimeoutError` for that of `.timeout()`.
 *
 * The function gets a name before it is assigned. V8 allocates a function that is assigned straight to a
 * property in the old generation, where it would keep the runner and its rows until the next full collection.
 */
export function convertErrors(runner: KnexRunner, toKnexError: ToKnexError): void {
  const { query } = runner
  const rethrow = (error: Error) => {
    throw toKnexError(error, runner.connection)
  }

  const converting: KnexRunner['query'] = statement => {
    // A listener of `start` may have added a timeout, and only a real client can be cancelled.
    const checkingOut = statement.timeout ? runner.connection?.checkOut?.() : undefined
    const sent = checkingOut?.then(query.bind(runner, statement)) ?? query.call(runner, statement)
    return sent.catch(rethrow)
  }
  runner.query = converting
}
