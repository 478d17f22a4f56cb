/**
 * Keeps PostgreSQL's `now()` the same throughout a transaction that may move. It is the time of the BEGIN, and a move sends
 * the BEGIN again. So, as in the proxy, a read that uses this time runs on the primary, and takes its transaction there.
 *
 * **The danger of that move.** After earlier reads, the primary's `now()` is later than they are. A job that reads changes and then
 * stores `now()` as its cursor would skip the rows in between. The proxy avoids that by an early BEGIN on the primary, which would
 * cost the library a connection for each transaction. Instead:
 *
 * - After a read, a statement that only asks for the time stays on the replica, which has the time of the real BEGIN. Later uses of
 *   the time are then no reason to move.
 * - The transaction's first read is remembered. The next transaction that begins with it moves before it reads.
 *
 * **What remains.** That first transaction gets the later time if it uses `now()` beside rows. Staying would not help: if the replica
 * then falls behind, only the primary has the rows, and it has no transaction that began before the first read.
 */
import type { SqlClassified, SqlStatement } from '../../statement/classified.ts'

/** The first reads of transactions that have used their start time later. An entry ends with its text's place in the cache. */
const firstReadsBeforeTime = new WeakSet<SqlStatement>()

export class StartTime {
  #firstRead: SqlStatement | undefined
  #isShown = false

  /** Whether the transaction should move before this statement. */
  needsPrimaryFor(classified: SqlClassified): boolean {
    if (this.#firstRead === undefined) return usesStartTime(classified) || firstReadsBeforeTime.has(classified.statement)
    if (!usesStartTime(classified)) return false

    firstReadsBeforeTime.add(this.#firstRead)
    return !this.#isShown && !onlyAsksTime(classified)
  }

  /** To be called when the replica has answered a read. */
  noteRead(classified: SqlClassified): void {
    this.#firstRead ??= classified.statement
    this.#isShown ||= usesStartTime(classified)
  }
}

/** Without the clock, `dependsOnTransaction` means a local setting, and those move along. */
function usesStartTime({ standby, dependsOnTransaction, usesClock }: SqlClassified): boolean {
  return standby && dependsOnTransaction === true && usesClock === true
}

/** Such a statement shows no row, so its replica need not catch up for it. */
export function onlyAsksTime(classified: SqlClassified): boolean {
  return usesStartTime(classified) && classified.showsReplicatedRows === false
}
