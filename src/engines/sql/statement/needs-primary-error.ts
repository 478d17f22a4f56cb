/** The error for a statement that a replica cannot run. */
import { TidemarkError } from '../../../core/support/errors.ts'
import type { SqlClassified } from './classified.ts'

/**
 * A statement needs the primary, but its read-only transaction already has a snapshot or a cursor on a replica and cannot
 * move. The statement was not sent.
 */
export class NeedsPrimaryError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NEEDS_PRIMARY'
  constructor(reason: string) {
    super(
      'TIDEMARK_NEEDS_PRIMARY',
      `this read-only transaction cannot leave its replica, where the statement cannot run: ${reason}. Begin it without READ ONLY, or with the hint /* tidemark: primary */.`,
    )
  }
}

/** Why a replica cannot run the statement. */
export function whyPrimary({ statement: { kind, leavesState, reason }, reason: ofCatalog }: SqlClassified): string {
  if (leavesState && kind !== 'unknown') return 'it leaves state behind on its connection'
  return kind === 'read' ? ofCatalog || 'it uses a function or another object that needs the primary' : reason
}
