/**
 * Follows the primary's log, and knows for each table where the last commit that changed it ends. That position is the
 * table's *mark*. A `latest` read needs only the marks of the tables that it reads.
 *
 * **Why that is enough.** Take a commit that was acknowledged before the read began. It has ended by the primary's answer. If its
 * record has been read, it has marked all its tables. Otherwise it is unread (`unread-commits.ts`), and every read needs it. So a
 * replica at the greatest mark of the read's tables has every such commit that could change the result.
 *
 * **Whatever is not understood marks everything:** the log from before this object, a change of unknown tables, and a change of the
 * schema. After any program's DDL, the engine maps files and statements to tables anew
 * (`engines/postgres/connections/internal/table-log.ts`).
 */

import type { LogPart } from '../engine/log-part.ts'
import { UnreadCommits } from './unread-commits.ts'

/** The greatest number of tables and open transactions that are followed. With more, the marks begin anew. */
const MAX_ENTRIES = 100_000

export class TableMarks {
  #readTo: bigint
  /** The mark that every read needs. */
  #everything: bigint
  readonly #marks = new Map<string, bigint>()
  /** The tables that each open transaction has changed. */
  readonly #open = new Map<string, Set<string> | 'any'>()
  readonly #unread = new UnreadCommits()

  /** `from`: where the first part of the log begins. */
  constructor(from: bigint) {
    this.#readTo = this.#everything = from
  }

  get readTo(): bigint {
    return this.#readTo
  }

  get isFull(): boolean {
    return this.#marks.size + this.#open.size + this.#unread.size > MAX_ENTRIES
  }

  get hasUnread(): boolean {
    return this.#unread.size > 0
  }

  /** Takes in the part of the log that begins at {@link readTo}. `latest`: the position of the primary's last answer. */
  enter(part: LogPart, latest: bigint): void {
    const { records, to, isSchemaChanged } = part
    this.#unread.enter(part, latest)

    for (const record of records) {
      if (record.kind === 'change') this.#change(record.transaction, record.tables)
      else {
        for (const transaction of [record.transaction, ...record.subtransactions]) {
          if (record.kind === 'commit') this.#commit(transaction, record.end)
          this.#open.delete(transaction)
        }
      }
    }

    this.#readTo = to
    if (isSchemaChanged !== true) return

    this.#everything = to
    this.#marks.clear()
    // The changes of open transactions are noted under names that may mean other tables now.
    for (const transaction of this.#open.keys()) this.#open.set(transaction, 'any')
  }

  /** The offset that a read of `tables` needs, to see every commit that had ended by the last answer. */
  markOf(tables: readonly string[]): bigint {
    let greatest = this.#everything
    if (this.#unread.upTo > greatest) greatest = this.#unread.upTo
    for (const table of tables) {
      const mark = this.#marks.get(table)
      if (mark !== undefined && mark > greatest) greatest = mark
    }
    return greatest
  }

  #change(transaction: string, tables: readonly string[] | undefined): void {
    const changed = this.#open.get(transaction) ?? new Set()
    if (changed !== 'any' && tables !== undefined) for (const table of tables) changed.add(table)
    this.#open.set(transaction, tables === undefined ? 'any' : changed)
  }

  #commit(transaction: string, end: bigint): void {
    const changed = this.#open.get(transaction)
    if (changed === 'any') this.#everything = end
    else if (changed !== undefined) for (const table of changed) this.#marks.set(table, end)
  }
}
