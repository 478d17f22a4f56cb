import { CALLBACK } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'
import type { HistoryRecord, OperationRecord } from './record.ts'

/** The facts about an operation that are known when it begins. */
export type Begun = Omit<OperationRecord, 'type' | 'id' | 'start' | 'end' | 'status'>

/** The facts about an operation that are known when it ends. They complete and override the facts in `Begun`. */
export type Ended = Pick<OperationRecord, 'status'> & Partial<Omit<Begun, 'session'>>

/** A running operation. */
export type Pending = Pick<OperationRecord, 'id' | 'start'>

export interface HistoryRecorderOptions {
  /** Called with each record. Default: the recorder keeps all records in `records`. */
  readonly onRecord?: (record: HistoryRecord) => void
  /**
   * A monotonic clock in milliseconds. The whole recorded history must use the same clock. Default `performance.now`.
   */
  readonly now?: () => number
}

/**
 * Records reads and writes for `checkHistory`, with ids and times. An operation is recorded when it ends, at the
 * latest by `close`.
 */
export class HistoryRecorder {
  readonly records: HistoryRecord[] = []
  readonly #onRecord: (record: HistoryRecord) => void
  readonly #now: () => number
  readonly #pending = new Map<Pending, Begun>()
  #nextId = 1

  constructor(options: HistoryRecorderOptions = {}) {
    checkOptions('HistoryRecorder', options, { onRecord: CALLBACK, now: CALLBACK })
    const { onRecord, now = () => performance.now() } = options
    this.#onRecord = onRecord ?? (record => this.records.push(record))
    this.#now = now
  }

  /** Call this right before you send an operation. Include its writes: if no answer comes, they may still have taken effect. */
  begin(begun: Begun): Pending {
    const pending: Pending = { id: this.#nextId++, start: this.#now() }
    this.#pending.set(pending, begun)
    return pending
  }

  /** Call this right after the answer has arrived. Throws if the operation has already ended. */
  end(pending: Pending, ended: Ended): OperationRecord {
    return this.#record(pending, { end: this.#now(), ...ended })
  }

  /** Adds a record of a version, a final value or a gauge. */
  add(record: Exclude<HistoryRecord, OperationRecord>): void {
    this.#onRecord(record)
  }

  /** Records all operations that have not ended, as operations without an answer. */
  close(): void {
    for (const pending of this.#pending.keys()) this.#record(pending, { status: 'unknown' })
  }

  #record(pending: Pending, ended: Ended & Pick<OperationRecord, 'end'>): OperationRecord {
    const begun = this.#pending.get(pending)
    if (begun === undefined) throw new Error(`operation ${pending.id} has ended before, or was not begun with this recorder`)
    this.#pending.delete(pending)
    const record: OperationRecord = { type: 'op', ...pending, ...begun, ...ended }
    this.#onRecord(record)
    return record
  }
}
