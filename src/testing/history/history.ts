import { type KeyLog, SessionLog } from './checks/session-log.ts'
import { HistoryError } from './history-error.ts'
import { KeyVersions } from './key-versions.ts'
import { OperationCounts } from './operation-counts.ts'
import type { GaugeRecord, HistoryRecord, OperationRecord } from './record.ts'
import type { Key, Version } from './version.ts'
import { Operation } from './version.ts'

/** A recorded history, with indexes for the checks. Use it in this order: add all records, call `build`, then read. */
export class History {
  readonly operations: Operation[] = []
  readonly gauges: GaugeRecord[] = []
  readonly keys = new Map<string, KeyVersions>()
  readonly sessions = new Map<string, SessionLog>()
  readonly counts = new OperationCounts()
  /** The operation that began or ended last in the recorded history. `latestTime` is when it did. */
  latest: OperationRecord | undefined
  latestTime = Number.NEGATIVE_INFINITY
  readonly #ids = new Set<number>()
  #written: Map<string, Version> | undefined
  #records = 0

  /** Adds a record. Throws {@link HistoryError} if the record contradicts an earlier one. */
  add(record: HistoryRecord): void {
    this.#records++
    try {
      if (record.type === 'op') this.#addOperation(record)
      else if (record.type === 'version') this.#key(record.key).addDeclaration(record)
      else if (record.type === 'final') this.#key(record.key).addFinal(record)
      else this.gauges.push(record)
    } catch (error) {
      throw new HistoryError(`record ${this.#records}`, this.#records, (error as Error).message)
    }
  }

  /**
   * Builds the tree of each key's versions, and the log of each session. Call this once, after all records have been
   * added. Calls `each` for every acknowledged operation, as {@link SessionLog.build} does. Throws
   * {@link HistoryError} if versions replaced each other in a circle.
   */
  build(each: (operation: Operation) => void): void {
    try {
      for (const key of this.keys.values()) key.build()
    } catch (error) {
      throw new HistoryError('the history', undefined, (error as Error).message)
    }
    for (const session of this.sessions.values()) session.build(each)
  }

  /** What the session of `operation` wrote and read of `key`. */
  logOf({ record }: Operation, key: Key): KeyLog | undefined {
    return this.sessions.get(record.session)!.key(key)
  }

  /** A written version with this value, of any key. */
  writtenTo(value: string): Version | undefined {
    this.#written ??= new Map(
      this.operations.flatMap(({ writes }) => writes.map(version => [version.value!, version] as const)).reverse(),
    )
    return this.#written.get(value)
  }

  #key(name: string): KeyVersions {
    return this.keys.getOrInsertComputed(name, () => new KeyVersions(name))
  }

  #session(name: string): SessionLog {
    return this.sessions.getOrInsertComputed(name, () => new SessionLog())
  }

  #addOperation(record: OperationRecord): void {
    const { id, status, start, end } = record
    if (this.#ids.has(id)) throw new Error(`the id ${id} appears twice; ids must be unique`)
    if (status === 'ok' && end === undefined)
      throw new Error(`operation ${id} is "ok" and has no "end"; expected when it was answered`)
    if (end !== undefined && !(end >= start)) throw new Error(`operation ${id} ends at ${end}, before its start at ${start}`)

    this.#ids.add(id)
    this.#noteTime(record, end ?? start)
    this.counts.add(record)
    const session = this.#session(record.session)
    const operation = new Operation(record, session)
    if (record.writes?.length) {
      operation.writes = record.writes.map(write => this.#key(write[0]).addWrite(write, operation))
    }

    if (record.reads?.length) {
      operation.reads = record.reads.map(read => this.#key(read[0]).addRead(read, operation))
    }

    this.operations.push(operation)
    session.add(operation)
  }

  #noteTime(record: OperationRecord, time: number): void {
    if (time <= this.latestTime) return
    this.latest = record
    this.latestTime = time
  }
}
