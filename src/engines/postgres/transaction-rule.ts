/**
 * The rule for a transaction whose statements run on more than one server. The library and the proxy both follow it.
 *
 * **Under READ COMMITTED, a transaction that has only read can move.** Each of its statements takes its own snapshot, so
 * no statement can tell that the one before it ran elsewhere.
 *
 * - It moves only to a server that has all commits that it has seen.
 * - Its local settings travel with it, by their values. They pin it to no server.
 * - A lock, a locking clause, a write, a cursor or a volatile function pins it to the server that runs the statement.
 * - Under REPEATABLE READ, its first read pins it, since a snapshot cannot move.
 * - A read that uses the time of its BEGIN, as `now()` does, runs on the primary (`dependsOnTransaction`).
 * - It never waits for a replica's replay while it holds table locks there. The replay of a migration would wait for
 *   those locks, and both would stand still.
 *
 * A move drops the transaction's table locks.
 */
import { onlyReads } from '../sql/statement/data-access.ts'
import type { Classified } from './statement/classified.ts'

/** Whether a statement may leave more in its transaction than table locks and the local settings in `Statement.sets`. */
export function pinsTransaction(classified: Classified): boolean {
  const { statement, leaves } = classified
  if (statement.onlySetsLocally) return false
  return !onlyReads(classified) || leaves !== 'nothing' || statement.sets.some(({ isLocal }) => !isLocal)
}
