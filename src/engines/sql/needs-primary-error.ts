/** The error for a statement that a replica cannot run. */
import { TidemarkError } from '../../core/support/errors.js'

/** A read-only transaction runs on a replica, and one of its statements needs the primary. The statement was not sent. */
export class NeedsPrimaryError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NEEDS_PRIMARY'
  constructor(reason: string) {
    super(
      'TIDEMARK_NEEDS_PRIMARY',
      `this read-only transaction runs on a replica, where the statement cannot run: ${reason}. Begin it without READ ONLY, or with the hint /* tidemark: primary */.`,
    )
  }
}
