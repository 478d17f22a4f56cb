/**
 * Monotonic reads need an *upper* bound of the data that a read has shown: a position that the next read's server
 * must have applied. The position query is pipelined behind the read, so it costs no round trip.
 *
 * **On the primary** the bound is `pg_current_wal_insert_lsn()` after the read. A commit becomes visible only after
 * its record was inserted into the log. So the position includes all that the read saw.
 *
 * **On a standby** the replay position x after the read (`pg_last_wal_replay_lsn()`) is *not* an upper bound. Replay
 * of a commit record has two steps:
 *
 * 1. The transaction becomes visible.
 * 2. The replay position moves past the record.
 *
 * A read between the two steps sees a commit whose record begins at x and ends beyond it. Servers apply whole
 * records. So every server that has applied more than x has applied that record, and x + 1 is a sound bound.
 *
 * **On an idle system** no record may follow x, and a server would never reach x + 1. So the server is also asked how
 * much its WAL receiver has received, *before* it is asked for x. If that is no more than x, no further record was
 * being replayed, and x itself is the bound. A record may also come from the archive or from disk, before the
 * receiver starts. Its replay has ended before the receiver runs, so x includes it.
 */

import { Position } from '../../../core/position/position.ts'
import { lineageOf } from '../../../core/position/timeline.ts'
import { type CheckRow, identityOf, observationOf, type PositionRow, type ServerIdentity } from './position-query.ts'
import { parseLsn } from './wal/lsn.ts'

/**
 * The upper bound of the data that a read has shown, from the position that the server told right after the read.
 * `undefined` when the server did not say which history it is in. Then only the primary is certain not to show older
 * data to the next read.
 */
export function upperBoundOf(row: PositionRow, identity: ServerIdentity): Position | undefined {
  const { epoch, applied, role } = observationOf(row, identity, 0, 0)
  if (epoch === undefined || applied === undefined) return undefined
  const mayBeInFlight = role === 'replica' && (row.received === null || parseLsn(row.received) > applied)
  return Position.at(lineageOf(identity.system, epoch), mayBeInFlight ? applied + 1n : applied)
}

/**
 * Reads the upper bound of the data that a read has shown from the position that the server told right after the read.
 * `undefined` when the answer does not give one.
 */
export function boundIn(row: CheckRow | PositionRow | undefined, identity: ServerIdentity): Position | undefined {
  try {
    return row && upperBoundOf(row, 'system' in row ? identityOf(row) : identity)
  } catch {
    return undefined
  }
}
