/** How the code for a database engine reports that a read must move to another node. */
import type { RerouteReason } from '../events/events.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'

const PRIMARY_REASON_OF: Readonly<Record<RerouteReason, PrimaryReason | undefined>> = {
  'new-incarnation': undefined,
  'not-caught-up': 'behind',
  unreachable: 'replica-failed',
  busy: 'replica-failed',
  'recovery-conflict': 'replica-failed',
  'time-out': 'replica-failed',
  'needs-primary': 'primary-only',
}

/**
 * An engine throws this when a node could not serve a read, and has returned no rows for it. The router then tries another
 * node.
 */
export class Reroute {
  readonly reason: RerouteReason
  /** The driver's error. The caller gets it when no other node can serve. */
  readonly cause: unknown
  /** The outcome's reason if the primary serves the read after this. By default it follows from `reason`. */
  readonly primaryReason: PrimaryReason | undefined
  /** The error may be the application's own, so the event is published only if the next node succeeds. */
  readonly isTentative: boolean = false
  /** A clause for the read's error, in case no later rung serves. */
  declare readonly why?: string
  constructor(reason: RerouteReason, cause?: unknown, primaryReason = PRIMARY_REASON_OF[reason]) {
    this.primaryReason = primaryReason
    this.reason = reason
    this.cause = cause
  }
}
