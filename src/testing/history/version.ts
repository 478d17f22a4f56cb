import type { KeyVersions } from './key-versions.js'
import type { Operation } from './operation.js'
import type { HistoryRecord, VersionRecord } from './record.js'

/**
 * What became of a version. `kept`: it is the key's final value, or that value replaced it, directly or indirectly.
 * `lost`: neither. `unknown`: the recorded history does not decide that.
 */
export type Fate = 'kept' | 'lost' | 'unknown'

/** One version of a key: a value that the key had. The versions form a tree, by which version replaced which. */
export class Version {
  readonly of: KeyVersions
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

  constructor(of: KeyVersions, value: string | null) {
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
