/** Asks the servers for the facts that a session's fence depends on, before that fence is computed. */
import type { LostWriteDetector } from '../../../core/execution/lost-write-detector.ts'
import type { Session } from '../session/session.ts'
import { allSeen } from '../token/history.ts'
import { findCutOffWrites } from './find-cut-off-writes.ts'
import { type SettlingContext, settleByPrimary } from './settle-by-primary.ts'

interface PreparingContext extends SettlingContext {
  readonly lostWriteDetector: LostWriteDetector
}

/**
 * After a failover, converts the session's positions to the new primary's log, except for writes that may be lost. If a write's
 * position is not known, asks the primary for a position that includes the write. Returns `undefined` when there is nothing to
 * find out, which is the normal case. Takes a limited time; never rejects.
 */
export function prepareSession(session: Session, context: PreparingContext): Promise<void> | undefined {
  const prepared = prepareOnPrimary(session, context)
  if (!session.causal.here.uncertain) return prepared
  return prepared === undefined ? settleByPrimary(session, context) : prepared.then(() => settleByPrimary(session, context))
}

/**
 * As {@link prepareSession}, for a read on the primary. It does not ask the primary for its position, because the read itself
 * brings that position along.
 */
export function prepareOnPrimary(session: Session, context: PreparingContext): Promise<void> | undefined {
  const preparing = context.lostWriteDetector.prepare(allSeen(session.causal.here))
  if (preparing === undefined) return findCutOffWrites(session, context)
  return preparing.then(() => {
    session.causal.migrate(context.cluster)
    return findCutOffWrites(session, context)
  })
}
