/** Operations, and the versions that they read and write. */
import type { AskedGuarantee, FinalRecord, HistoryRecord, OperationRecord, VersionRecord } from './record.ts'

/** What a version knows of its key. See `KeyVersions`. */
export interface Key {
  readonly key: string
  readonly final: Version | undefined
  readonly finalRecord: FinalRecord | undefined
}

/** What an operation knows of its session. See `SessionLog`. */
export interface Session {
  hasLossReport(did: OperationRecord, read?: OperationRecord): boolean
}

/**
 * One read, write or transaction of a recorded history. Fields that its record lacks have their defaults. `reads` and
 * `writes` have `Version` objects instead of values.
 */
export class Operation {
  readonly record: OperationRecord
  readonly session: Session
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

  constructor(record: OperationRecord, session: Session) {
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

  /** Whether the answer claims monotonic reads. An answer with `latest` or commit wait does so only if they were asked for. */
  get isMonotonic(): boolean {
    const { asked, achieved } = this
    return (achieved === 'latest' || achieved === 'commit-wait' ? asked : achieved) === 'monotonic-reads'
  }
}

const NONE: readonly Version[] = []

/** Whether `a` ended before `b` began. Two operations without duration at the same instant are concurrent. */
export function precedes(a: Operation, b: Operation): boolean {
  return a.end <= b.start && a.start !== b.end
}

/**
 * What became of a version. `kept`: it is the key's final value, or that value replaced it, directly or indirectly.
 * `lost`: neither. `unknown`: the recorded history does not decide that.
 */
export type Fate = 'kept' | 'lost' | 'unknown'

/** One version of a key: a value that the key had. The versions form a tree, by which version replaced which. */
export class Version {
  readonly of: Key
  /** `null`: the root, "never written". */
  readonly value: string | null
  /** The version that this one replaced. `undefined` for the root, and if it is not known. */
  parent: Version | undefined
  writer: Operation | undefined
  declaration: VersionRecord | undefined
  fate: Fate = 'unknown'
  /**
   * The oldest known version that led to this one. It is the root if the recorded history tells every replaced version.
   */
  top: Version = this
  firstChild: Version | undefined
  nextSibling: Version | undefined
  /** The version's number in depth-first order, and the greatest number among its descendants. */
  first = -1
  last = -1
  /** When the latest write began, among the writes of this version and of those that it replaced, directly or indirectly. */
  newestStart = Number.NEGATIVE_INFINITY
  /** Whether this version, or one that led to it, was written in one transaction with another key. */
  together = false
  /**
   * When this version or one of its descendants first appears in the history: at the start of its write, or at the end of a
   * read that showed it.
   */
  firstSign = Number.POSITIVE_INFINITY
  /**
   * The time when the recorded history first shows another version of the key that this one did not certainly replace,
   * directly or indirectly.
   */
  outgrown = Number.POSITIVE_INFINITY

  constructor(of: Key, value: string | null) {
    this.of = of
    this.value = value
  }

  get key(): string {
    return this.of.key
  }

  /** Whether this version is `other` or a known ancestor of it. */
  isAncestorOrSelf(other: Version): boolean {
    return this.first <= other.first && other.first <= this.last
  }

  /** The records that show that this version was written. */
  records(): HistoryRecord[] {
    return [this.writer?.record, this.declaration].filter(record => record !== undefined)
  }
}

/**
 * Whether `shown` includes `written`. Both are versions of one key. `shown` includes itself and its ancestors (the
 * versions that it replaced, directly or indirectly).
 *
 * `undefined` if the recorded history does not decide that. This happens only if some ancestors of `shown` are not
 * known, because `written` could be one of them. It is certainly none of them if it descends from the oldest known
 * ancestor (`top`). The same holds if its write began after the write of `top` had ended.
 */
export function includes(shown: Version, written: Version): boolean | undefined {
  if (written.value === null || written.isAncestorOrSelf(shown)) return true
  const { top } = shown
  if (top.value === null || top.isAncestorOrSelf(written)) return false
  const above = written.writer
  const below = top.writer
  // Only an acknowledged write has certainly taken effect by its end.
  const wasThere = below?.acknowledged && above !== undefined && below.end <= above.start
  return wasThere ? false : undefined
}
