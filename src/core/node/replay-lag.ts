/** Measures how far a replica is behind its primary, and estimates when it will have caught up. Only `Cluster` feeds it. */

import type { PrimaryLog } from '../position/primary-log.ts'
import { movingAverage } from './moving-average.ts'

/** A replica's position, and when the replica was asked for it. */
interface Answer {
  readonly at: number
  readonly applied: bigint | undefined
}

export class ReplayLag {
  /** The recent replication lag: about how long a write takes until it is visible on this node. */
  lagMs = 0
  /** How much of the log the node replays per millisecond while it is behind, in the engine's units. `undefined` until measured. */
  rate: number | undefined
  /** When the node was last seen to have applied more than before. This is when the query was sent. */
  advancedAt = Number.NEGATIVE_INFINITY

  /** Updates the lag and the rate from the replica's last two answers. The later one, `applied`, was asked for at `sentAt`. */
  learn(log: PrimaryLog, before: Answer, applied: bigint | undefined, sentAt: number): void {
    if (applied === undefined || before.applied === undefined) return

    this.lagMs = log.lagMs({ at: before.at, applied: before.applied }, { at: sentAt, applied }, this.lagMs)
    const waitingSince = log.firstTimeAfter(applied)
    if (applied > before.applied) {
      // Counted from the replica's last advance, not from the last poll. Between two quick polls there is often no
      // advance, and a rate of 0 would mean "never". If a replica has stopped, its growing delay tells.
      const busySince = Math.max(this.advancedAt, log.firstTimeAfter(before.applied) ?? before.at)
      if (waitingSince !== undefined && waitingSince < before.at && sentAt > busySince) {
        const sample = Number(applied - before.applied) / (sentAt - busySince)
        this.rate = this.rate === undefined ? sample : movingAverage(this.rate, sample)
      }
      this.advancedAt = sentAt
    }

    if (waitingSince === undefined) this.rate = undefined
  }

  /** Estimates in how many milliseconds the replica, which is at `applied`, will have applied `offset`. */
  estimateMs(log: PrimaryLog, applied: bigint, offset: bigint, now: number): number {
    const writtenAt = log.firstTimeAfter(offset - 1n) ?? now
    const byDelay = writtenAt + this.lagMs - now
    const byRate = this.rate === undefined ? 0 : Number(offset - applied) / this.rate
    return Math.max(0, byDelay, byRate)
  }
}
