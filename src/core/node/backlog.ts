/**
 * Estimates the age of the oldest write that a replica lacks. The estimate only routes: no guarantee rests on it.
 *
 * As a rule, this process has seen when the primary passed the replica's position. A process that has just started, or was
 * idle, has not, so a replica that broke yesterday would look a moment behind. Until the replica reaches a position that this
 * process has seen on the primary, the replica's own report therefore counts (`Observation.replayAgeMs`).
 *
 * Time in which nobody watched is no evidence: the primary may have been quiet until a moment ago.
 */

import type { PrimaryLog } from '../position/primary-log.ts'
import type { Observation } from '../position/timeline.ts'
import { LAG_DEFAULTS } from './lag-limits.ts'

/** The lag assumed for a replica that has stopped at an unknown time. */
const UNKNOWN_AGE_MS = LAG_DEFAULTS.stuckMs + 2_000
/** An older report says nothing about a replica that has applied more since. */
const REPORT_LASTS_MS = 5_000

/** One of the primary's logs, and how far a replica has applied it. With GTIDs there may be several. */
export type Progress = readonly [log: PrimaryLog, applied: bigint]

/** The backlog of one incarnation of a replica. */
export class Backlog {
  /** The estimate at the time of the last answer. 0: the replica lacked nothing. */
  ageMs = 0
  #applied: bigint | undefined
  #polledAt = Number.NEGATIVE_INFINITY
  /** Since when the replica has lacked a write: as this process has seen it, and by the replica's report. */
  #lacksSince = Number.POSITIVE_INFINITY
  #reportedSince: number | undefined
  /** The replica was seen to have every write from before this time, whatever it reports later. */
  #completeAt = Number.NEGATIVE_INFINITY

  /** Takes in the replica's next answer. `progress` may leave out the logs of which it lacks nothing. */
  note({ sentAt, applied, executed, replayAgeMs }: Observation, progress: readonly Progress[]): void {
    const total = applied ?? [...(executed?.applied.values() ?? [])].reduce((sum, each) => sum + each, 0n)
    const hasAdvanced = total !== this.#applied
    const passedMs = sentAt - this.#polledAt
    const since = Math.min(...progress.map(([log, offset]) => log.firstTimeAfter(offset) ?? Number.POSITIVE_INFINITY))
    // The log grows coarser with age, and is cleared after an idle time. So the first finding stays.
    this.#lacksSince = hasAdvanced || !Number.isFinite(since) ? since : Math.min(since, this.#lacksSince)
    this.#applied = total
    this.#polledAt = sentAt

    const isInSight = progress.every(([log, offset]) => log.lastTimeAtOrBefore(offset) !== undefined)
    if (isInSight || (hasAdvanced && passedMs >= REPORT_LASTS_MS)) this.#reportedSince = undefined
    if (isInSight) this.#completeAt = Math.min(sentAt, this.#lacksSince)
    else if (replayAgeMs === Number.POSITIVE_INFINITY) this.#reportedSince ??= sentAt - UNKNOWN_AGE_MS
    else if (replayAgeMs !== undefined) this.#reportedSince = sentAt - replayAgeMs

    const reportedSince = Math.max(this.#reportedSince ?? sentAt, this.#completeAt)
    this.ageMs = Math.max(0, sentAt - Math.min(this.#lacksSince, reportedSince))
  }
}
