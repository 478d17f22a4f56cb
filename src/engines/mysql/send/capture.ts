/**
 * Finds the position of a write (rule 2 in ARCHITECTURE.md).
 *
 * The server puts a commit's GTID into the header that ends the statement, so most writes cost no position query. But no
 * header ends an answer with rows (`SELECT f()`, `INSERT … RETURNING`) or an error, and a missing GTID never comes later.
 * A write that changes nothing has no GTID either, yet its user expects to read what was "written": another's
 * commit of the same value, which a replica may lack. In all these cases the server is asked.
 */
import type { Position } from '../../../core/position/position.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { QueryOutcome } from '../driver/request.ts'
import { positionInAnswer } from '../server/positions.ts'

/** A position that includes all that the answered statement has committed. `undefined`: not known. Never rejects. */
export function positionAfter(lease: Lease, { rows }: QueryOutcome): Position | Promise<Position | undefined> {
  const isNumbered = lease.checked.seen.executed !== undefined
  return (isNumbered ? positionInAnswer(rows, lease.incarnation) : undefined) ?? lease.position()
}
