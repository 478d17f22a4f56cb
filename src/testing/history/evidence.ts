import type { HistoryRecord } from './record.ts'
import type { Version } from './version.ts'

/**
 * Returns the records that show which values led to these two versions of a key. From each version, it goes back to
 * the replaced version, and so on, until both lines meet.
 */
export function relation(a: Version, b: Version): HistoryRecord[] {
  return [...a.records(), ...line(b, a), ...line(a, b)]
}

/**
 * Returns the records of a version and its ancestors (the versions that it replaced, directly or indirectly). Stops before
 * the first one that is also `other` or an ancestor of `other`.
 */
function line(version: Version, other: Version): HistoryRecord[] {
  const records: HistoryRecord[] = []
  for (let at: Version | undefined = version; at !== undefined && !at.isAncestorOrSelf(other); at = at.parent) {
    records.push(...at.records())
  }
  return records
}
