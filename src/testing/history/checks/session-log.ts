import type { OperationRecord } from '../record.ts'
import type { Key, Operation, Version } from '../version.ts'
import { Timeline } from './timeline.ts'

/** What one session wrote and read of one key. */
export class KeyLog {
  /** The session's acknowledged writes. */
  written: Timeline | undefined
  /** All versions that its reads showed. */
  seen: Timeline | undefined
  /** The versions that the session saw in reads with the guarantee `monotonic-reads`. */
  seenMonotonic: Timeline | undefined
  /** The session's latest read that had a guarantee and showed a version that was not lost. */
  keptRead: Operation | undefined
}

/**
 * A report is an answer that tells the session of lost writes. Of several reports, this has the one that ended last, and the
 * one that ended second to last.
 */
interface LatestReports {
  readonly latest: OperationRecord
  readonly second: OperationRecord | undefined
}

/** The operations of one session, and the reports of lost writes that it got. */
export class SessionLog {
  readonly #keys = new Map<Key, KeyLog>()
  readonly #acknowledged: Operation[] = []
  readonly #reports: OperationRecord[] = []
  /** `#latest[i]` has the last two reports among `#reports[0]` to `#reports[i]`, by the time of their ends. */
  readonly #latest: LatestReports[] = []

  /** Returns what the session wrote and read of this key. `undefined` if the log has no acknowledged operation on the key. */
  key(key: Key): KeyLog | undefined {
    return this.#keys.get(key)
  }

  add(operation: Operation): void {
    const { record } = operation
    if (operation.acknowledged) this.#acknowledged.push(operation)
    if (record.reportsLoss === true && record.end !== undefined) this.#reports.push(record)
  }

  /**
   * Call this once, after all operations have been added and `KeyVersions.build` has run. Logs the operations in the order of
   * their ends. Calls `each` before it logs an operation, so all earlier operations are already in the log.
   */
  build(each: (operation: Operation) => void): void {
    this.#sortReports()
    this.#acknowledged.sort((a, b) => a.end - b.end || a.start - b.start)
    for (const operation of this.#acknowledged) {
      each(operation)
      this.#log(operation)
    }
  }

  #sortReports(): void {
    this.#reports.sort((a, b) => a.start - b.start)
    for (const report of this.#reports) {
      const [latest, second] = [report, this.#latest.at(-1)?.latest, this.#latest.at(-1)?.second]
        .filter(each => each !== undefined)
        .sort((a, b) => b.end! - a.end!)
      this.#latest.push({ latest: latest!, second })
    }
  }

  #log(operation: Operation): void {
    const { reads, writes, achieved } = operation
    for (const version of reads) {
      const log = this.#keyLog(version.of)
      if (version.fate === 'kept' && achieved !== 'eventual' && !(log.keptRead && log.keptRead.start > operation.start)) {
        log.keptRead = operation
      }
      if (version.value === null) continue
      log.seen = this.#saw(log.seen, version, operation)
      if (operation.isMonotonic) log.seenMonotonic = this.#saw(log.seenMonotonic, version, operation)
    }

    for (const version of writes) {
      const log = this.#keyLog(version.of)
      if (log.written === undefined) log.written = new Timeline(version, operation)
      else log.written.add(version, operation)
    }
  }

  #saw(timeline: Timeline | undefined, version: Version, operation: Operation): Timeline {
    if (timeline === undefined) return new Timeline(version, operation)
    // A repeated version adds no new obligation, unless a report of a loss came in between.
    const again = timeline.last.version === version && (version.fate === 'kept' || this.#reports.length === 0)
    if (!again) timeline.add(version, operation)
    return timeline
  }

  #keyLog(key: Key): KeyLog {
    return this.#keys.getOrInsertComputed(key, () => new KeyLog())
  }

  /**
   * Whether the session was told that the writes or reads of the operation `did` may be lost. With `read`, the report must
   * have come before the end of that read.
   *
   * The checker must only report certain violations. So a report counts in every doubtful case:
   *
   * - It counts unless it certainly came after `read`.
   * - It covers `did` unless `did` certainly began after the report, or is the report itself.
   * - A report to one device counts for all devices of the user.
   */
  hasLossReport(did: OperationRecord, read?: OperationRecord): boolean {
    if (this.#reports.length === 0) return false
    const reports = this.#latest[this.#countStarted(read?.end ?? Number.POSITIVE_INFINITY) - 1]
    const report = reports?.latest === did ? reports.second : reports?.latest
    return report !== undefined && report.end! >= did.start
  }

  /** The number of reports that began at `time` or earlier. */
  #countStarted(time: number): number {
    let low = 0
    let high = this.#reports.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#reports[middle]!.start <= time) low = middle + 1
      else high = middle
    }
    return low
  }
}
