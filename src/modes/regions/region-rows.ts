/**
 * Regions tell each other their positions by rows in a small table. The table is replicated together with the
 * application's tables.
 *
 * **The danger.** Each region applies the writes of the others in the background. The database process that applies
 * them also reports positions. But these positions may be ahead of the visible rows, or belong to a part of the log
 * that a failover has cut off.
 *
 * **The rule.** A region writes its position into a row, after its other writes. Other regions apply its commits in
 * the same order. So where the row has arrived, every write before it has arrived, too.
 *
 * **After a failover,** the region's log may end earlier than the log that other regions have seen. They may then
 * skip new writes until the log has passed the old end. So each history (the log since a promotion) begins with a row
 * of its own, before any other write. A region that has skipped this row trusts no position of that history.
 * A further failover ends that doubt, although the writes are still missing. Only `synchronized_standby_slots` prevents
 * the skip itself.
 */
import { Position, type PositionEntry } from '../../core/position/position.ts'
import { allWrites, type History } from '../sessions/token/history.ts'

/** The writes of other regions that have arrived in this region. */
export interface Arrived {
  /** For each history of another region: the offset up to which its writes are visible on this region's primary. */
  readonly logs: Position
  /** A position of this region that includes all writes in `logs`. A replica here that has reached it shows them, too. */
  readonly here: Position
}

/**
 * The answer of a primary that has shown the rows `logs` to an uncertain session. `history` is the session's after that
 * read. The primary may have died before it told its position. Then the session is still uncertain, and its positions
 * only name the log. So `here` is zero, which lies in no history and proves no arrival.
 */
export function arrivedOf(logs: readonly PositionEntry[], history: History): Arrived {
  return { logs: Position.of(logs), here: history.uncertain ? Position.zero : allWrites(history) }
}

/** Access to the table of positions, on this region's primary. */
export interface RegionRows {
  /** Writes the first row of a history of this region. Does nothing if there is one. */
  begin(timeline: string): Promise<void>
  /**
   * Writes a row with the region's present position, unless a row has `offset` or a later position already. Resolves to
   * the last row's position. If the region no longer writes `timeline`, it writes no row, and resolves to
   * `offset`.
   */
  mark(timeline: string, offset: bigint): Promise<bigint | undefined>
  /** Asks which writes of other regions have arrived here. */
  arrived(): Promise<Arrived>
}
