import { publish } from '../../../core/events/events.ts'
import { NoPrimaryError } from '../../../core/execution/errors.ts'
import { asRefusedRead } from '../statement/data-access.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { PendingStatement } from './pending-statement.ts'
import type { PrimaryNeeded } from './primary-needed.ts'
import type { StatementRunner } from './statement-runner.ts'

/** Runs on the primary a statement that replicas could not run. It runs once. If it is not a read after all, it counts as a write. */
export async function moveToPrimary<T extends SqlTypes>(
  statements: StatementRunner<T>,
  statement: PendingStatement<T>,
  { reason, refusal }: PrimaryNeeded,
): Promise<T['result']> {
  const { executor, classifier } = statements
  const { classified, text } = statement
  const moved = reason === 'behind' ? statement : statement.with({ classified: asRefusedRead(classified) })
  // Without a refusal, the ladder has chosen the primary for a read that was forced to a replica.
  const why = reason === 'behind' || (refusal === undefined && classified.forced) ? 'behind' : 'primary-only'
  const result = await statements.runOnPrimary(moved, refusal && reason, why).catch(error => {
    // Without a primary, the replica's error is the best answer.
    const isUnanswered = error instanceof NoPrimaryError || executor.context.engine.rerouteReasonOf(error, false) !== undefined
    throw refusal !== undefined && reason === 'behind' && isUnanswered ? refusal.cause : error
  })
  if (refusal === undefined) return result

  // Only after the primary has run it. If the primary refuses it too, the fault is in the caller's values, and says
  // nothing of the text.
  const db = executor.cluster.name
  publish('tidemark:reroute', () => ({ db, ...refusal, reason: reason === 'behind' ? 'not-caught-up' : reason }))
  if (reason === 'needs-primary' && text !== undefined) classifier.rememberPrimary(text)
  return result
}
