import type { Findings } from '../findings.ts'
import type { History } from '../history.ts'
import type { HistoryRecord } from '../record.ts'
import type { RuleName } from '../rules.ts'
import type { Operation, Session, Version } from '../version.ts'
import { byOperation, quote } from '../words.ts'

/**
 * Checks each value that a read shows, even if the read had no guarantee:
 *
 * - Somebody must have written the value to this key. That write must not have failed, or have begun after the read had
 *   ended.
 * - A session's own cache may only show values that the session itself wrote or read.
 */
export class Isolation {
  readonly #history: History
  readonly #seenAt: Sights

  constructor(history: History) {
    this.#history = history
    this.#seenAt = firstSeen(history)
  }

  check(read: Operation, findings: Findings): void {
    for (const version of read.reads) {
      if (version.value !== null) checkValue(this.#history, read, version, findings)
      if (read.fromOwnCache) checkOwnCache(read, version, this.#seenAt, findings)
    }
  }
}

/** Checks that no failed write has taken effect. Records of type `version` tell which values a key really had. */
export function checkDeclarations({ keys }: History, findings: Findings): void {
  for (const key of keys.values()) {
    for (const version of key.versions()) if (version.declaration !== undefined) checkDeclared(version, findings)
  }
}

function checkDeclared(version: Version, findings: Findings): void {
  const { writer, declaration, key, value } = version
  if (writer?.record.status !== 'failed' || declaration === undefined) return
  findings.violated('failed-writes-invisible', () => ({
    message: `${byOperation(writer.record)} failed to write ${quote(value)}, and yet it is a version of ${quote(key)}`,
    session: writer.record.session,
    key,
    records: [writer.record, declaration],
    context: [],
  }))
}

function checkValue(history: History, read: Operation, version: Version, findings: Findings): void {
  const { writer } = version
  if (writer === undefined && version.declaration === undefined) {
    const other = history.writtenTo(version.value!)
    if (other === undefined) violated('no-value-from-nowhere', read, version, 'which nobody wrote', [], findings)
    else {
      const why = `which was written to ${quote(other.key)}`
      violated('no-value-of-another-key', read, version, why, [other.writer!.record], findings)
    }
    return
  }

  findings.holds('no-value-from-nowhere')
  findings.holds('no-value-of-another-key')
  if (writer === undefined) return

  const { record } = writer
  if (record.status !== 'failed') findings.holds('failed-writes-invisible')
  else violated('failed-writes-invisible', read, version, `which operation ${record.id} failed to write`, [record], findings)
  if (writer.start <= read.end) findings.holds('no-read-from-the-future')
  else violated('no-read-from-the-future', read, version, `which operation ${record.id} began to write later`, [record], findings)
}

function checkOwnCache(read: Operation, version: Version, seenAt: Sights, findings: Findings): void {
  const wroteIt = version.writer?.session === read.session
  if (wroteIt || seenAt.get(read.session)!.get(version)! <= read.end) findings.holds('own-cache-isolated')
  else violated('own-cache-isolated', read, version, 'from its own cache, and had neither written nor read it', [], findings)
}

function violated(
  rule: RuleName,
  { record }: Operation,
  { key, value }: Version,
  why: string,
  others: readonly HistoryRecord[],
  findings: Findings,
): void {
  findings.violated(rule, () => ({
    message: `${byOperation(record)} read ${quote(value)} of ${quote(key)}, ${why}`,
    session: record.session,
    key,
    records: [record, ...others],
    context: [],
  }))
}

/**
 * The values that a session's own cache has shown, for each session. The number is the time when the session first
 * read the value from another source. `Infinity`: never.
 */
type Sights = ReadonlyMap<Session, Map<Version, number>>

function firstSeen({ operations }: History): Sights {
  const seenAt = new Map<Session, Map<Version, number>>()
  for (const { acknowledged, fromOwnCache, session, reads } of operations) {
    if (!acknowledged || !fromOwnCache) continue
    const sights = seenAt.getOrInsertComputed(session, () => new Map())
    for (const version of reads) sights.set(version, Number.POSITIVE_INFINITY)
  }
  if (seenAt.size === 0) return seenAt

  for (const { acknowledged, fromOwnCache, session, start, reads } of operations) {
    const sights = acknowledged && !fromOwnCache ? seenAt.get(session) : undefined
    if (sights === undefined) continue
    for (const version of reads) {
      const earliest = sights.get(version)
      if (earliest !== undefined && start < earliest) sights.set(version, start)
    }
  }

  return seenAt
}
