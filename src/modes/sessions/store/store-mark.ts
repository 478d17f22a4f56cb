/**
 * The *mark* is one row on the primary that says: "the token store may lack writes until this time".
 *
 * **The race.** Process 1 commits a write, but cannot reach the store. Process 2 can, gets the position of an older write,
 * and reads from a replica that lacks the new one. Failing the write is wrong because it is committed, and waiting for the
 * store would stop all writers. But process 1 can still reach the primary, so it tells the others there.
 *
 * 1. **A writer** whose position is not stored moves the mark to `MARK_MS` from now. It acknowledges the write when a mark
 *    that covers the commit has stood for `HOLD_MS` (`mark-writer.ts`).
 * 2. **A reader** trusts the store only if a query that was *sent* at most `LEASE_MS` ago found the mark over. Otherwise
 *    it needs the primary's current position (`mark-reader.ts`).
 * 3. **The floor** is the primary's position at some time after the mark is over. Readers need it in addition to every
 *    stored position. The first reader saves it in the row, so a new process does not have to wait for a later one.
 * 4. **A missing row** is set anew, and is not over. A crash or a failover removes the row, since the latest mark may be lost.
 *
 * **Why it is sound.** A read begins after the acknowledgement, and `HOLD_MS` exceeds `LEASE_MS`. So the reader's query was
 * sent after the mark was set. Either the mark still stands, or it is over and the floor was taken after the commit. Nothing
 * depends on the writer after its acknowledgement, so the writer may die.
 *
 * **Assumptions.** The processes' clocks run at the same rate within 5 %, and the primary's clock does not jump ahead by more
 * than `MARK_MS - COVERS_MS` during a mark. All releases must agree on these four times.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Position } from '../../../core/position/position.ts'
import type { Clock } from '../../../core/time/clock.ts'

/** How long a mark stands, on the primary's clock. */
export const MARK_MS = 3_000
/** A mark covers all commits up to this long after it was sent. */
export const COVERS_MS = 2_500
export const LEASE_MS = 1_000
export const HOLD_MS = 1_050
/** How often a busy process reads the mark, and how often a writer renews it. */
export const RENEW_MS = 500

export interface Mark {
  /** Changes whenever the mark is set. */
  readonly version: string
  readonly isOver: boolean
  /** The process that could not store a position. Empty if the row was only missing. */
  readonly writer: string
  readonly floor: Position | undefined
}

/** The table is missing and cannot be created, or this process lacks a privilege on it. */
export const UNAVAILABLE = 'unavailable'
export type Unavailable = typeof UNAVAILABLE

/** An engine's statements on the row. They run on the current primary, and reject if it does not answer. */
export interface MarkRow {
  /** Identifies this process in the logs of the others. */
  readonly processName: string
  /** Creates the table if necessary, and warns if this process cannot use it. */
  prepare(): Promise<unknown>
  /** Moves the mark to {@link MARK_MS} from now, never back, and removes its floor. */
  set(writer: string): Promise<Unavailable | undefined>
  /** `undefined`: there is no row since the last crash or failover. */
  read(): Promise<Mark | Unavailable | undefined>
  /** Does nothing if the mark has another version by now. */
  saveFloor(version: string, floor: Position): Promise<unknown>
}

export interface MarkContext {
  readonly row: MarkRow
  readonly clock: Clock
  readonly cluster: Pick<Cluster, 'primary' | 'timeline' | 'writable' | 'isWritten'>
  readonly log: Pick<OperatorLog, 'warn' | 'info'>
  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. */
  latestPosition(): Promise<Position | undefined>
}

/** Changes when the primary restarts or is replaced. What a process knows of the mark holds for one term only. */
export function termOf({ primary, timeline }: MarkContext['cluster']): string {
  return `${timeline} ${primary?.incarnation}`
}
