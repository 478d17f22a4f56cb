/**
 * Knows which transactions have ended although their end has not been read from the log. Their tables are unknown, so every read
 * needs them.
 *
 * **The problem.** Only the log on disk can be read, and the primary's answer lies beyond that whenever a transaction is open.
 * Usually the rest holds only changes that nobody can see yet. But it may also hold an asynchronous commit, which has been
 * acknowledged.
 *
 * **The rule.** The engine names every transaction that has ended between two answers. Such a transaction has ended at or before the
 * position of the second answer. It is *unread*, with that position, until its commit or abort has been read, or the log has been
 * read up to that position. So each acknowledged commit has either marked its tables, or is covered by {@link UnreadCommits.upTo}.
 *
 * A commit can be in the log before it ends, so the ends of the previous part count too. Forgetting older ones is harmless: such a
 * transaction merely stays unread until the log has passed its answer.
 */

import type { LogPart } from '../engine/log-part.ts'

/** Stands for all transactions if the engine cannot name them. */
const UNNAMED = Symbol('unnamed')

export class UnreadCommits {
  /** An offset that includes every unread commit. 0: there is none. */
  upTo = 0n
  readonly #positions = new Map<string | typeof UNNAMED, bigint>()
  #readBefore: ReadonlySet<string> = new Set()

  get size(): number {
    return this.#positions.size
  }

  /** `latest`: the position of the answer that `part` was read for. */
  enter({ records, to, ended }: LogPart, latest: bigint): void {
    const read = new Set(records.flatMap(each => (each.kind === 'change' ? [] : [each.transaction, ...each.subtransactions])))
    if (ended === undefined) this.#positions.set(UNNAMED, latest)
    for (const transaction of ended ?? []) if (!this.#readBefore.has(transaction)) this.#positions.set(transaction, latest)
    for (const transaction of read) this.#positions.delete(transaction)
    this.#readBefore = read

    this.upTo = 0n
    for (const [transaction, position] of this.#positions) {
      if (position <= to) this.#positions.delete(transaction)
      else if (position > this.upTo) this.upTo = position
    }
  }
}
