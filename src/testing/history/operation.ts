import type { AskedGuarantee, OperationRecord } from './record.js'
import type { SessionLog } from './session-log.js'
import type { Version } from './version.js'

/**
 * One read, write or transaction of a recorded history. Fields that its record lacks have their defaults. `reads` and
 * `writes` have `Version` objects instead of values.
 */
export class Operation {
  readonly record: OperationRecord
  readonly session: SessionLog
  readonly start: number
  /** `Infinity` if no answer came. */
  readonly end: number
  readonly acknowledged: boolean
  readonly asked: AskedGuarantee
  /** The guarantee that the answer claims. */
  readonly achieved: AskedGuarantee
  readonly fromOwnCache: boolean
  readonly deadlineMs: number | undefined
  reads: readonly Version[] = NONE
  writes: readonly Version[] = NONE

  constructor(record: OperationRecord, session: SessionLog) {
    this.record = record
    this.session = session
    this.start = record.start
    this.end = record.end ?? Number.POSITIVE_INFINITY
    this.acknowledged = record.status === 'ok'
    this.asked = record.asked ?? 'read-your-writes'
    this.achieved = record.achieved ?? this.asked
    this.fromOwnCache = record.fromOwnCache === true
    this.deadlineMs = record.deadlineMs
  }

  /** Whether the answer claims monotonic reads. An answer with `latest` does so only if the client asked for them. */
  get isMonotonic(): boolean {
    return (this.achieved === 'latest' ? this.asked : this.achieved) === 'monotonic-reads'
  }
}

const NONE: readonly Version[] = []

/** Whether `a` ended before `b` began. Two operations without duration at the same instant are concurrent. */
export function precedes(a: Operation, b: Operation): boolean {
  return a.end <= b.start && a.start !== b.end
}
