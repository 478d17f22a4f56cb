/** Calls listeners of Knex's pool that get a connection. As in Knex, their errors go to its logger. */
import { EventEmitter } from 'node:events'
import { systemClock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import { isSqlError, nextTurn, StatementWatch } from '../../engines/sql/connections/statement-watch.ts'
import type { KnexClient, KnexConnection } from './internals.ts'

/** Knex waits for no listener, so one may itself wait for a query, which needs the connection that is being set up. */
export const MAX_WAIT_MS = 1_000

export interface Emission {
  readonly client: KnexClient
  readonly event: 'createSuccess' | 'acquireSuccess' | 'release'
  readonly connection: KnexConnection
  /** One per listener. */
  readonly calls: readonly (() => unknown)[]
}

/**
 * Resolves when the listeners' statements have ended, to whether the listeners have finished too. Rejects if the connection may
 * lack a role or a tenant. After a failed statement, only a listener that took the error and then finished has handled it.
 */
export async function runListeners(emission: Emission): Promise<boolean> {
  const watch = new StatementWatch(emission.connection, { trustsCallbacks: false })
  const thrown: unknown[] = []
  let hasFinished = false
  const finished = callListeners(emission, thrown).then(() => (hasFinished = true))

  await Promise.race([finished, nextTurn()])
  await watch.whenQuiet()

  // A slow listener of `acquireSuccess`, such as one that sends a metric, must not delay every query.
  if (!hasFinished && (emission.event === 'createSuccess' || watch.firstError)) {
    await settleWithin(systemClock, MAX_WAIT_MS, () => finished)
    await watch.whenQuiet()
  }
  watch.stop()

  const hasSucceeded = hasFinished && thrown.length === 0
  const failure = thrown.find(isSqlError) ?? (hasSucceeded ? watch.unhandledError : watch.firstError)
  if (!failure) return hasFinished

  if (!thrown.includes(failure)) warn(emission, failure)
  throw failure
}

/** For a connection that is about to be released. Only the statements that are sent at once are watched. */
export function startListeners(emission: Emission): void {
  const watch = new StatementWatch(emission.connection, { trustsCallbacks: true })
  void callListeners(emission)
  watch.stop()

  void watch.whenQuiet().then(() => watch.unhandledError && warn(emission, watch.unhandledError))
}

/** Never rejects, but adds the listeners' errors to `thrown`. */
export function callListeners(emission: Emission, thrown: unknown[] = []): Promise<unknown> {
  const callOne = async (call: () => unknown) => {
    try {
      const result = call()
      // A query of mysql2 throws when it is awaited.
      if (!(result instanceof EventEmitter)) await result
    } catch (error) {
      warn(emission, error)
      thrown.push(error)
    }
  }
  return Promise.all(emission.calls.map(callOne))
}

function warn({ client, event }: Emission, error: unknown): void {
  client.logger.warn(`a listener of ${event} on Knex's pool has failed: ${error}`)
}
