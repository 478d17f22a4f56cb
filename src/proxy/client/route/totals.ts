import { PRIMARY_REASONS } from '../../../core/events/primary-reason.ts'
import { heaviestReads, type PrimaryStatements } from '../../../core/events/primary-statements.ts'
import { reasonsByTime, timeShareOf } from '../../../core/events/read-time.ts'
import type { Counts, Stats } from '../../../core/events/stats.ts'

const percent = (share: number) => (100 * share).toFixed(1)
const rest = (total: number, parts: Counts) => Object.values(parts).reduce((left, part) => left - part, total)

/** The rows of `SHOW tidemark.totals`: the reads on replicas, and then those on the primary, the reason with the most time first. */
export function totalsOf(reads: Stats['reads']): string[][] {
  const { total, onPrimary, timeMs } = reads
  const row = (count: number, timeShare: number, ...words: string[]) => [
    String(count),
    percent(count / (total || 1)),
    ...words,
    percent(timeShare),
  ]
  const onReplicasMs = Math.max(0, rest(timeMs.total, timeMs.onPrimary))
  return [
    row(rest(total, onPrimary), timeShareOf(onReplicasMs, timeMs.total), 'replica', '', 'a replica has served it'),
    ...reasonsByTime(reads).map(({ reason, count, timeShare }) =>
      row(count, timeShare, 'primary', reason, PRIMARY_REASONS[reason]),
    ),
  ]
}

/** The rows of `SHOW tidemark.reasons`. */
export function reasonsOf(statements: PrimaryStatements, { timeMs }: Stats['reads']): string[][] {
  return heaviestReads(statements, timeMs.total).map(each => [
    String(each.count),
    each.reason,
    each.text,
    percent(each.timeShare),
  ])
}
