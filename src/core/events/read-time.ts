/**
 * Read time: how long servers took to answer reads. A few costly reads make most of a primary's load, so advice is ranked by
 * time and not by count.
 *
 * It has an event of its own, because the proxy counts a read on the primary before it sends it.
 */
import { publish } from './events.ts'
import type { PrimaryReason } from './primary-reason.ts'
import type { Stats } from './stats.ts'

/** `reason`: why the primary served the read, or `undefined` for a replica. */
export function noteReadTime(db: string, reason: PrimaryReason | undefined, durationMs: number): void {
  if (durationMs > 0) publish('tidemark:read-time', () => ({ db, reason, durationMs }))
}

/** Adds the time of a read that is in a list already. */
export function noteListedTime(db: string, read: { readonly reason: PrimaryReason; timeMs: number }, durationMs: number): void {
  read.timeMs += durationMs
  noteReadTime(db, read.reason, durationMs)
}

/** The share of `ms` in `totalMs`, from 0 to 1. */
export function timeShareOf(ms: number | undefined, totalMs: number): number {
  return totalMs > 0 ? Math.min(1, (ms ?? 0) / totalMs) : 0
}

export type ReadCounts = Pick<Stats['reads'], 'total' | 'onPrimary' | 'timeMs'>

/** The reads that the primary has served for one reason. */
export interface ReasonLoad {
  readonly reason: PrimaryReason
  readonly count: number
  readonly timeShare: number
}

/** The reason with the most read time comes first. Among equals, the most frequent one does. */
export function reasonsByTime({ onPrimary, timeMs }: ReadCounts): ReasonLoad[] {
  const loads = Object.entries(onPrimary).map(([reason, count]) => ({
    reason: reason as PrimaryReason,
    count,
    timeShare: timeShareOf(timeMs.onPrimary[reason], timeMs.total),
  }))
  return loads.sort((a, b) => b.timeShare - a.timeShare || b.count - a.count)
}
