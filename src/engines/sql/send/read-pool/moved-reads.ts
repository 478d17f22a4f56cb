/**
 * Counts the load that `db.replica.pool` adds to the primary beyond its plain reads. A CALL, or a text with SET before its SELECT,
 * may write as far as Tidemark can tell, so it gets no read's outcome. But it ran on a replica before, and the primary needs
 * capacity for it.
 */

import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { PrimaryStatements } from '../../../../core/events/primary-statements.ts'
import { noteListedTime } from '../../../../core/events/read-time.ts'
import { countPrimaryRead } from '../../../../core/read/read-on-primary.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import type { SqlClassified } from '../../statement/classified.ts'
import { textMayWrite } from '../../statement/data-access.ts'

interface Counters {
  readonly executor: { readonly cluster: Cluster; readonly clock: Clock }
  readonly reports: { readonly reasons: PrimaryStatements }
}

interface Sent {
  readonly classified: SqlClassified
  readonly options: StatementOptions
}

/** Call it when a statement has succeeded on the primary. A statement of the kind `read` is counted with its outcome instead. */
export function countIfMoved(
  { executor, reports }: Counters,
  { classified, options }: Sent,
  text: string | undefined,
  durationMs: number,
): void {
  const { cluster } = executor
  if (options.side !== 'replica' || cluster.primary === undefined) return

  const { kind, declaresCursor } = classified.statement
  const mayRead = declaresCursor || ((kind === 'write' || kind === 'unknown') && textMayWrite(classified.statement))
  if (!mayRead) return
  noteListedTime(cluster.name, countPrimaryRead(cluster, cluster.primary, 'primary-only', text, reports.reasons), durationMs)
}

/** Calls {@link countIfMoved} for a single statement that has just been sent. */
export function countWhenAnswered<R>(
  counters: Counters,
  statement: Sent & { readonly text: string | undefined },
  answer: Promise<R>,
): Promise<R> {
  const { clock } = counters.executor
  const startedAt = clock.now()
  return answer.then(result => {
    countIfMoved(counters, statement, statement.text, clock.now() - startedAt)
    return result
  })
}
