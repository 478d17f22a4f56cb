import { readSoonest } from '../../../modes/regions/read-soonest.ts'
import { regionsFor } from '../../../modes/scope.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { PendingStatement } from './pending-statement.ts'
import type { StatementRunner } from './statement-runner.ts'

/** A session of an SQL engine, here or in another region. */
interface Querying extends Session {
  readForOtherRegion(input: unknown, values: unknown, options: StatementOptions): Promise<unknown>
  fork(): Querying
}

/** Sends a read to the regions that may have its session's write too. `undefined`: only this region may serve it. */
export function readInRegions<T extends SqlTypes>(
  statements: StatementRunner<T>,
  statement: PendingStatement<T>,
): Promise<T['result']> | undefined {
  const { scope, input, values, classified, options } = statement
  const { context } = statements.executor
  // A forced read might write after all, and would do so in each region.
  const elsewhere = classified.forced ? undefined : regionsFor(scope, options, context.regions)
  if (elsewhere === undefined) return undefined

  const here = (own: Session, signal: AbortSignal) =>
    statements.runRead(statement.with({ scope: own, options: { ...options, signal } }))
  // The other region's session has no request, so it needs no opt-in.
  const there = (own: Session, signal: AbortSignal) =>
    (own as Querying).readForOtherRegion(input, values, { ...options, guarantee: undefined, signal })
  const onServed = options.logEntry?.noteOutcome
  return readSoonest({ session: scope as Querying, options, signal: options.signal, context, elsewhere, here, there, onServed })
}
