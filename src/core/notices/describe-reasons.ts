/** Explains why reads ran on the primary, and what would move them to replicas. */
import type { Listed } from '../events/primary-statements.ts'
import { type ReadCounts, reasonsByTime } from '../events/read-time.ts'
import type { Counts } from '../events/stats.ts'
import type { Guarantee } from '../position/guarantee.ts'
import { abbreviateRead } from './abbreviate-read.ts'
import { ADVICE, BEHIND_WITH_LATEST, type Remedies } from './advice.ts'

/** With fewer reads, the application's startup would decide the result. */
export const MIN_READS = 100
const MAX_REASONS = 3
const MIN_REASON_SHARE = 0.01

/** Numbers of reads, or their milliseconds. */
export interface ReadSums {
  readonly total: number
  readonly onPrimary: Counts
}

export interface ReadFindings {
  readonly reads: ReadCounts
  /** The configured guarantee. The counts say nothing about any other. */
  readonly guarantee: Guarantee | undefined
  readonly isProxy: boolean
  readonly remedies?: Remedies | undefined
  /** If this is empty, the result contains no SQL. */
  readonly statements: readonly Listed[]
}

/** The reads that were counted after `before`, up to `now`. */
export function readsSince(before: ReadCounts, now: ReadCounts): ReadCounts {
  return { ...sumsSince(before, now), timeMs: sumsSince(before.timeMs, now.timeMs) }
}

function sumsSince(before: ReadSums, now: ReadSums): ReadSums {
  const added = Object.entries(now.onPrimary).map(([reason, sum]) => [reason, sum - (before.onPrimary[reason] ?? 0)])
  return { total: now.total - before.total, onPrimary: Object.fromEntries(added) }
}

/** The reasons that take the most read time, each with its shares and its remedy. Without times, the most frequent ones. */
export function describeReasons({ reads, statements, guarantee, isProxy, remedies }: ReadFindings): string[] {
  const isTimed = reads.timeMs.total > 0
  const weights = isTimed ? reads.timeMs : reads
  const described = reasonsByTime(reads).flatMap(({ reason, count }) => {
    const advice = reason === 'behind' && guarantee === 'latest' ? BEHIND_WITH_LATEST : ADVICE[reason]
    const weight = weights.onPrimary[reason] ?? 0
    const isRare = Math.max(count / reads.total, weight / weights.total) < MIN_REASON_SHARE
    if (advice === undefined || isRare) return []

    // Without a usable replica, no statement is to blame.
    const ofReason = reason === 'no-replica' ? [] : statements.filter(statement => statement.reason === reason)
    const blamed = mostly(ofReason, isTimed ? 'timeMs' : 'count', weight)
    const ofTime = isTimed ? ` of the reads, with ${percent(weight, weights.total)} of the read time,` : ''
    const remedy = remedies?.[reason] || (isProxy && advice.proxyRemedy) || advice.remedy
    return `${percent(count, reads.total)}${ofTime} ${advice.finding} (${reason})${blamed}. ${remedy}`
  })
  return described.slice(0, MAX_REASONS)
}

/** Names the table that accounts for more than half of `total` by this measure, if one does. */
function mostly(statements: readonly Listed[], measure: 'count' | 'timeMs', total: number): string {
  const sums = new Map<string, number>()
  for (const statement of statements) {
    const read = abbreviateRead(statement.text)
    if (read === undefined) continue

    const sum = (sums.get(read) ?? 0) + statement[measure]
    if (sum > total / 2) return `, mostly ${read}`
    sums.set(read, sum)
  }
  return ''
}

/** Never rounds up to 100%, which would claim every read. */
export function percent(count: number, total: number): string {
  return `${Math.min(Math.round((100 * count) / total), count < total ? 99 : 100)}%`
}
