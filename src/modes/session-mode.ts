/** The mode of a session's statement. `needs/request-needs.ts` decides which guarantee each of its reads gets. */

import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { Caller } from '../core/fairness/fair-queue.ts'
import type { LatestFences } from '../core/latest/latest-fences.ts'
import { type Fence, NO_FENCE } from '../core/routing/fence.ts'
import type { Ladder } from '../core/routing/ladder.ts'
import type { CommitTracker } from '../core/seam/commit-tracker.ts'
import type { Consequences } from '../core/seam/consequences.ts'
import type { Mode, ModeRead, Purpose, RunRead } from '../core/seam/mode.ts'
import type { ReadFacts, ReadNeeds } from '../core/seam/read-needs.ts'
import type { ReadTracker } from '../core/seam/read-tracker.ts'
import type { Requester } from '../core/walk/requester.ts'
import type { CommitWaitFences } from './commit-wait/commit-wait-fences.ts'
import type { CommitParts } from './commits/commit-parts.ts'
import { TrackedWrite } from './commits/tracked-write.ts'
import type { ModeContext } from './mode-context.ts'
import type { WriteOptions } from './options.ts'
import type { Callers } from './order/callers.ts'
import { trackerOf } from './order/tracked-read.ts'
import { checkArrived } from './regions/primary-replaced.ts'
import type { Fences } from './sessions/fences/fences.ts'
import { latestWithOwn } from './sessions/fences/latest-with-own.ts'
import { runSessionRead } from './sessions/run-session-read.ts'
import type { Session } from './sessions/session/session.ts'
import type { SessionGate } from './sessions/session-gate.ts'
import { allSeen } from './sessions/token/history.ts'
import { withoutDegrading, withPrimaryLast } from './strategies/with-primary.ts'

export interface SessionModeParts {
  readonly callers: Callers
  readonly commitParts: CommitParts
  readonly context: ModeContext<Lease, EngineNode>
  readonly sessionGate: SessionGate
  readonly fences: Fences
  readonly latest: LatestFences<Lease, EngineNode>
  readonly commitWaitFences: CommitWaitFences
}

export class SessionMode implements Mode {
  readonly session: Session
  readonly #parts: SessionModeParts

  constructor(session: Session, parts: SessionModeParts) {
    this.session = session
    this.#parts = parts
  }

  get caller(): Caller {
    return this.session.caller
  }

  get requester(): Requester {
    return this.session.family.requester
  }

  get isInRequest(): boolean {
    return this.session.needs.request?.isOver === false
  }

  get isQuiet(): boolean {
    return this.session.quiet
  }

  get boundsEveryRead(): boolean {
    return this.session.guarantee === 'monotonic-reads'
  }

  get dropsFloorOnSilence(): boolean {
    return this.session.causal.floors.leavesSilentPrimary
  }

  isReady(purpose: Purpose): boolean {
    return this.#parts.sessionGate.isReady(this.session, purpose)
  }

  whenReady<T>(purpose: Purpose, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    return this.#parts.sessionGate.whenReady(this.session, purpose, signal, work)
  }

  needs(read?: ReadFacts): ReadNeeds {
    return this.session.needsOf(read)
  }

  /** The ladder ends with the primary if the read must not be refused. */
  ladder({ options, needs }: ModeRead): Ladder {
    const chosen = options.ladder ?? this.session.ladder ?? this.#parts.context.configuredLadder
    if (needs.replacesCommitWait && options.ladder === undefined) return withoutDegrading(chosen)
    return needs.primary === 'by-ladder' ? chosen : withPrimaryLast(chosen)
  }

  /** Throws as {@link Fences.of} does. */
  fence(read: ModeRead, ladder: Ladder): Fence | Promise<Fence> {
    const { guarantee } = read.needs
    if (guarantee === 'eventual') return NO_FENCE
    if (guarantee === 'latest') return this.#latestFence(read, ladder)
    if (guarantee === 'commit-wait') return this.#parts.commitWaitFences.ofSession(this.session, read, ladder)
    return this.#parts.fences.forLadder(this.session, read.options.scopes, read.options.signal)
  }

  wrapRead<R>(read: ModeRead, run: RunRead<R>): Promise<R> {
    return runSessionRead(this.session, read, run, this.#parts.context)
  }

  trackRead(read: ModeRead): ReadTracker | undefined {
    return trackerOf(read, this.session, this.#parts)
  }

  trackCommit<R>(options: WriteOptions<R>, consequences: Consequences): CommitTracker<R> {
    return new TrackedWrite(this.#parts.commitParts, { mode: this, session: this.session, options, consequences })
  }

  fenceOnPrimary(signal: AbortSignal | undefined): Fence | Promise<Fence> {
    return this.#parts.fences.onPrimary(this.session, signal)
  }

  findLaterPrimary(): Promise<void> | undefined {
    return this.#parts.context.lostWriteDetector.findLaterPrimary(allSeen(this.session.history))
  }

  checkPrimary(lease: Lease): void {
    checkArrived(this.session, lease)
  }

  /**
   * The primary's answer includes the session's writes, also those of unknown position. It may not include the session's reads,
   * because a replica can show a commit that the primary has not acknowledged yet.
   */
  #latestFence(read: ModeRead, ladder: Ladder): Fence | Promise<Fence> {
    const isKept = this.session.guarantee === 'monotonic-reads'
    const own = this.#parts.fences.of(this.session, read.options.scopes, read.options.signal, !isKept)
    const join = (fence: Fence) => latestWithOwn(read, ladder, { fence, isKept }, this.#parts)
    return own instanceof Promise ? own.then(join) : join(own)
  }
}
