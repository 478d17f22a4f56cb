import type { Lease } from '../../core/engine/engine.ts'
import type { Session } from '../sessions/session/session.ts'

/**
 * Thrown inside of the executor: a statement has waited for the primary of its region, and another server has become the
 * primary meanwhile. The new one may not have all writes of other regions yet that the old one had. Nothing was sent, so
 * the request waits for these writes once more, and begins again.
 */
export class PrimaryReplaced extends Error {}

/** Releases the connection and throws {@link PrimaryReplaced}, if the session must wait for other regions again. */
export function checkArrived(session: Session, lease: Lease): void {
  if (session.causal.hasArrivedIn(lease.writes)) return
  lease.release()
  throw new PrimaryReplaced()
}
