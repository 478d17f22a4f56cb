/** Resolves a statement's mode from its scope, and builds the parts that the modes of one database share. */

import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { PrimaryAccess } from '../core/execution/primary-access.ts'
import type { RequestGate } from '../core/execution/request-gate.ts'
import { Admission } from '../core/fairness/admission.ts'
import { defaultMode } from '../core/latest/default-mode.ts'
import type { LatestFences } from '../core/latest/latest-fences.ts'
import type { Position } from '../core/position/position.ts'
import type { Mode } from '../core/seam/mode.ts'
import { CommitWait } from './commit-wait/commit-wait.ts'
import { CommitWaitFences } from './commit-wait/commit-wait-fences.ts'
import { commitWaitMode, jobMode } from './commit-wait/commit-wait-mode.ts'
import { FrequentCommits } from './commit-wait/frequent-commits.ts'
import { RecentFences } from './commit-wait/recent-fences.ts'
import { Commits } from './commits/commits.ts'
import { TrackedTransactions } from './commits/tracked-transactions.ts'
import { trackWithoutSession } from './commits/tracked-write.ts'
import type { ModeContext } from './mode-context.ts'
import { Callers } from './order/callers.ts'
import { trackerOf } from './order/tracked-read.ts'
import type { Scope } from './scope.ts'
import { SessionMode, type SessionModeParts } from './session-mode.ts'
import { Fences } from './sessions/fences/fences.ts'
import type { Session as PublicSession } from './sessions/session/public-session.ts'
import { Session } from './sessions/session/session.ts'
import { SessionGate } from './sessions/session-gate.ts'
import { SessionPositions } from './sessions/session-positions.ts'

/** Every session extends our class, although the author of an engine sees only its public members. */
export type ScopeOrMode = Scope | PublicSession | Mode

interface CoreParts<L extends Lease, N extends EngineNode<L>> {
  readonly context: ModeContext<L, N>
  readonly gate: RequestGate
  readonly primary: PrimaryAccess<L, N>
  readonly latest: LatestFences<L, N>
  /** See `PositionChecks.latest`. */
  readonly latestPosition: () => Promise<Position | undefined>
}

export class Modes<L extends Lease, N extends EngineNode<L>> {
  readonly admission: Admission
  /** Keeps each caller's reads from going backwards. */
  readonly callers: Callers
  readonly sessionGate: SessionGate
  readonly sessionPositions: SessionPositions
  /** `undefined`: commit wait is not configured. */
  readonly recent: RecentFences | undefined
  /** Delays the acknowledgement of commits. `undefined`: commit wait is not configured. */
  readonly commitWait: CommitWait | undefined
  readonly frequentCommits: FrequentCommits
  readonly transactions: TrackedTransactions
  readonly #ofSessions: SessionModeParts
  readonly #withoutSession: Readonly<Record<Exclude<Scope, Session>, Mode>>

  constructor(core: CoreParts<L, N>) {
    const { context, gate, primary, latest } = core
    const fences = new Fences(context, primary)
    this.admission = new Admission(context)
    const sessionGate = new SessionGate(context, this.admission, fences)
    this.sessionGate = sessionGate
    this.sessionPositions = new SessionPositions({ gate, sessionGate, fences })

    const callers = new Callers(context, latest.queries)
    this.callers = callers
    this.recent = context.inSync && new RecentFences(context.inSync, context, latest.queries)
    const commitWaitFences = new CommitWaitFences({ context, latest, fences, recent: this.recent })
    this.frequentCommits = new FrequentCommits(context)
    this.commitWait = context.inSync && new CommitWait(context.inSync, context, this.frequentCommits, core.latestPosition)
    const commitParts = { context, commits: new Commits(context), callers, commitWait: this.commitWait }
    this.transactions = new TrackedTransactions(commitParts, sessionGate)

    // Even without a session, an option of the statement or of the database may call for a tracker.
    const orderParts = { context, callers }
    const trackers: Pick<Mode, 'trackRead' | 'trackCommit'> = {
      trackRead: read => trackerOf(read, undefined, orderParts),
      trackCommit: trackWithoutSession(commitParts),
    }
    this.#ofSessions = { context, sessionGate, fences, latest, commitWaitFences, callers, commitParts }

    const byDefault = { ...defaultMode(core, 'latest'), ...trackers }
    const eventual = { ...defaultMode(core, 'eventual'), ...trackers }
    this.#withoutSession = {
      latest: context.guarantee === 'commit-wait' ? jobMode(byDefault) : byDefault,
      'commit-wait': commitWaitMode(byDefault, commitWaitFences),
      eventual,
      primary: { ...eventual, isPrimaryOnly: true },
    }
  }

  /** A mode that is resolved already stays as it is. */
  of(scope: ScopeOrMode): Mode {
    if (typeof scope === 'string') return this.#withoutSession[scope]
    return scope instanceof Session ? new SessionMode(scope, this.#ofSessions) : (scope as Mode)
  }
}
