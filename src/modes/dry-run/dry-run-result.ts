/** Turns the statistics of a dry run into sentences, for the log and the dashboard. */
import { type HistogramSnapshot, quantile } from '../../core/events/histogram.ts'
import type { Listed } from '../../core/events/primary-statements.ts'
import { type ReadCounts, reasonsByTime } from '../../core/events/read-time.ts'
import type { Counts } from '../../core/events/stats.ts'
import { abbreviateRead } from '../../core/notices/abbreviate-read.ts'
import { ADVICE, BEHIND_WITH_LATEST, type Remedies } from '../../core/notices/advice.ts'
import type { Guarantee } from '../../core/position/guarantee.ts'

/** With fewer reads, the application's startup would decide the result. */
export const MIN_READS = 100
const MAX_REASONS = 3
const MIN_REASON_SHARE = 0.01
/** "Usually" means in nine samples of ten. */
const USUALLY = 0.9
/** No read or write waits for a replica in a dry run, so one that is behind is polled only this often. */
const LAG_RESOLUTION_MS = 100

/** Numbers of reads, or their milliseconds. */
export interface ReadSums {
  readonly total: number
  readonly onPrimary: Counts
}

export interface DryRunFacts {
  readonly reads: ReadCounts
  /** Samples of the freshest replica's lag. */
  readonly lag: HistogramSnapshot
  /** The configured guarantee. The counts say nothing about any other. */
  readonly guarantee: Guarantee | undefined
  readonly isProxy: boolean
  readonly remedies?: Remedies | undefined
  /** If this is empty, the result contains no SQL. */
  readonly statements: readonly Listed[]
}

export interface DryRunResult {
  /** One sentence, which begins with "Dry run:". */
  readonly headline: string
  /** The reasons for reads on the primary that take the most time, each with its remedy, and then the lag. */
  readonly details: readonly string[]
}

export function dryRunResult(facts: DryRunFacts): DryRunResult {
  const { total, onPrimary, timeMs } = facts.reads
  if (total < MIN_READS) {
    return { headline: `Dry run: too few reads to judge (${total} of at least ${MIN_READS}).`, details: [] }
  }

  const share = percent(onPrimary['replicas-off'] ?? 0, total)
  const ofTime = timeMs.total > 0 ? `, and ${percent(timeMs.onPrimary['replicas-off'] ?? 0, timeMs.total)} of the read time` : ''
  const headline = `Dry run: replicas could serve ${share} of ${total.toLocaleString('en')} reads with ${modeOf(facts)}${ofTime}.`
  return { headline, details: [...describeReasons(facts), ...describeLag(facts)] }
}

/** The reads that were counted after `before`, up to `now`. */
export function readsSince(before: ReadCounts, now: ReadCounts): ReadCounts {
  return { ...sumsSince(before, now), timeMs: sumsSince(before.timeMs, now.timeMs) }
}

function sumsSince(before: ReadSums, now: ReadSums): ReadSums {
  const added = Object.entries(now.onPrimary).map(([reason, sum]) => [reason, sum - (before.onPrimary[reason] ?? 0)])
  return { total: now.total - before.total, onPrimary: Object.fromEntries(added) }
}

function modeOf({ guarantee }: DryRunFacts): string {
  if (guarantee === 'commit-wait') return 'commit wait'
  return guarantee === 'latest' ? 'the guarantee latest' : 'sessions'
}

/** The reasons that take the most read time, each with its shares and its remedy. Without times, the most frequent ones. */
export function describeReasons({ reads, statements, guarantee, isProxy, remedies }: Omit<DryRunFacts, 'lag'>): string[] {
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

function describeLag({ lag, guarantee }: DryRunFacts): string[] {
  if (lag.count === 0) return []
  const cost = guarantee === 'commit-wait' ? ' Once replicas are on, each commit will wait for those that keep up.' : ''
  return [`The freshest replica's lag was ${usualLag(lag)}.${cost}`]
}

function usualLag(lag: HistogramSnapshot): string {
  const usualMs = quantile(lag, USUALLY)!
  if (usualMs <= LAG_RESOLUTION_MS) return `usually below about ${LAG_RESOLUTION_MS} ms, the least that a dry run can measure`

  const boundMs = lag.boundsMs.find(each => each > usualMs)
  return boundMs === undefined ? `often ${duration(usualMs)} or more` : `usually below about ${duration(boundMs)}`
}

function duration(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`
}

/** Never rounds up to 100%, which would claim every read. */
export function percent(count: number, total: number): string {
  return `${Math.min(Math.round((100 * count) / total), count < total ? 99 : 100)}%`
}
