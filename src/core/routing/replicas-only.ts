/**
 * Decides which reads the application wants to keep off the primary, such as reports that would harm it.
 *
 * Such a read takes no free slot (`free-slot.ts`), waits for the catalog, queues at a full replica, and is not retried on the
 * primary after a replica's error. If its ladder allows, the primary still serves it while no replica is reachable or fresh enough.
 */
import type { Ladder } from './ladder.ts'
import { fallsBackToPrimary } from './primary.ts'

export interface ReadPlacement {
  /** The option `on`, or else the statement's hint. */
  readonly on?: 'primary' | 'replica' | undefined
  readonly ladder: Ladder
}

export function isForReplicasOnly({ on, ladder }: ReadPlacement): boolean {
  return on === 'replica' || !ladder.some(fallsBackToPrimary)
}
