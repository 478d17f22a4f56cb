import type { KnexRunner, ToKnexError } from './internals.js'
import { whileDeferring } from './redirect-pool.js'

/**
 * Converts errors outside of the runner's `query`, which would take a `KnexTimeoutError` for that of `.timeout()`.
 *
 * Here and below, the function gets a name before it is assigned. V8 allocates a function that is assigned straight to a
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
    const send = () => query.call(runner, statement)
    return (checkingOut?.then(send) ?? send()).catch(rethrow)
  }
  runner.query = converting
}

/** Lets `run()` acquire a deferred client. A stream does not call that method. */
export function deferClient(runner: KnexRunner): void {
  const { run } = runner
  const deferring = () => whileDeferring(runner.client.pool, () => run.call(runner))
  runner.run = deferring
}
