/**
 * Estimates the age of the oldest write that a replica lacks. The estimate only routes: no guarantee rests on it.
 *
 * As a rule, this process has seen when the primary passed the replica's position. But a process that has just started,
 * or was idle, has not. A replica that broke yesterday would look a moment behind, in a short-lived process for ever. So
 * until the replica reaches a position that this process has seen on the primary, other evidence counts:
 *
 * 1. The replica's own word, or this process's earlier estimate, whichever is less.
 * 2. Without either, the replica counts as stuck if its replication has stopped, or if it applies nothing for a while.
 *
 * These can only make a replica look too old. That costs some reads in the primary's free slots, until it has caught up.
 */
import type { Observation } from '../position/lineage.js'
import type { PrimaryLog } from '../position/primary-log.js'

/** The default of `maxLagMs`. A replica that is further behind serves only if no other one is better. */
export const MAX_LAG_MS = 10_000
/** Beyond this lag a replica is *stuck*, unless the user has set `maxLagMs`. The primary then serves as far as it has room. */
export const STUCK_MS = 30_000
/** A replica of unknown lag counts as stuck when it has applied nothing for this long. */
export const STANDSTILL_MS = 2_000
/** An older estimate says nothing about a replica that has applied more since. */
const ESTIMATE_LASTS_MS = 5_000

/** One of the primary's logs, and how far a replica has applied it. With GTIDs there may be several. */
export type Progress = readonly [log: PrimaryLog, applied: bigint]

/** The backlog of one incarnation of a replica. */
export class Backlog {
  /** The estimate at the time of the last answer. 0: the replica lacked nothing. */
  ageMs = 0
  /** As `ageMs`, but `undefined` while there is no evidence. */
  #knownMs: number | undefined
  #applied: bigint | undefined
  #askedAt = Number.NEGATIVE_INFINITY
  #advancedAt = Number.NEGATIVE_INFINITY
  #lacksSince = Number.POSITIVE_INFINITY

  /** Takes in the replica's next answer. `progress` may leave out the logs of which it lacks nothing. */
  note({ sentAt, applied, executed, replayAgeMs }: Observation, progress: readonly Progress[]): void {
    const total = applied ?? [...(executed?.applied.values() ?? [])].reduce((sum, each) => sum + each, 0n)
    const hasAdvanced = total !== this.#applied
    const passedMs = sentAt - this.#askedAt
    const since = Math.min(...progress.map(([log, offset]) => log.firstTimeAfter(offset) ?? Number.POSITIVE_INFINITY))
    // The log grows coarser with age, and is cleared after an idle time. So the first finding stays.
    this.#lacksSince = hasAdvanced || !Number.isFinite(since) ? since : Math.min(since, this.#lacksSince)
    this.#applied = total
    this.#askedAt = sentAt
    if (hasAdvanced) this.#advancedAt = sentAt

    const seenMs = Math.max(0, sentAt - this.#lacksSince)
    const isInSight = progress.every(([log, offset]) => log.lastTimeAtOrBefore(offset) !== undefined)
    this.#knownMs = isInSight ? seenMs : this.#estimate(replayAgeMs, hasAdvanced, passedMs)
    const standsStill = replayAgeMs === Number.POSITIVE_INFINITY || sentAt - this.#advancedAt >= STANDSTILL_MS
    if (standsStill) this.#knownMs ??= STUCK_MS + STANDSTILL_MS
    this.ageMs = Math.max(seenMs, this.#knownMs ?? 0)
  }

  #estimate(toldMs: number | undefined, hasAdvanced: boolean, passedMs: number): number | undefined {
    const atMostMs = this.#knownMs === undefined ? undefined : this.#knownMs + passedMs
    if (toldMs !== undefined && Number.isFinite(toldMs)) return Math.min(toldMs, atMostMs ?? toldMs)
    if (!hasAdvanced) return atMostMs
    return passedMs < ESTIMATE_LASTS_MS ? this.#knownMs : undefined
  }
}
