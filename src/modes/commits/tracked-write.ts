/**
 * Follows a single statement on the primary for a session, commit wait or a write policy. `commit.ts` has the steps of its commit.
 * This file adds what only a single statement has: it may be a read with a fence, and it may start over.
 *
 * Nothing is captured unless a session or a wait needs the position. Writes share no position query, which would need another
 * round trip.
 */

import { NoPrimaryError } from '../../core/execution/errors.ts'
import { sourceOf } from '../../core/node/source.ts'
import { Position } from '../../core/position/position.ts'
import { isLater } from '../../core/position/timeline.ts'
import { noteRead } from '../../core/read/read-on-primary.ts'
import { type Fence, NO_FENCE } from '../../core/routing/fence.ts'
import type { CommitTracker, WriteAttempt } from '../../core/seam/commit-tracker.ts'
import type { Consequences } from '../../core/seam/consequences.ts'
import type { Mode } from '../../core/seam/mode.ts'
import type { ReadNeeds } from '../../core/seam/read-needs.ts'
import type { Sent, WritePlan } from '../../core/seam/sent.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import { primaryReasonFor } from '../../core/walk/outcome-of.ts'
import { refuseRead } from '../../core/write/refuse-read.ts'
import type { Bookmark, Seen } from '../bookmarks/bookmark.ts'
import type { WriteOptions } from '../options.ts'
import { orderBookmarkOf } from '../order/request-order.ts'
import type { KeptWrite } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import { needsPosition, noteSessionRead } from '../sessions/session-read-on-primary.ts'
import { COMMITTED } from '../strategies/policy-terms.ts'
import { Commit } from './commit.ts'
import { type CommitParts, holdsEveryCommit } from './commit-parts.ts'

/** `Mode.trackCommit` for the modes without a session. An option of the statement or of the database may call for a tracker. */
export function trackWithoutSession(parts: CommitParts): NonNullable<Mode['trackCommit']> {
  return function (this: Mode, options, consequences) {
    const { writePolicy, bookmark, read }: WriteOptions<unknown> = options
    const isTracked = writePolicy !== undefined || bookmark !== undefined || read?.side === 'replica' || holdsEveryCommit(parts)
    return isTracked ? new TrackedWrite(parts, { mode: this, session: undefined, options, consequences }) : undefined
  }
}

export interface TrackedStatement<R> {
  readonly mode: Mode
  readonly session: Session | undefined
  readonly options: WriteOptions<R>
  readonly consequences: Consequences
}

export class TrackedWrite<R> implements CommitTracker<R> {
  readonly #parts: CommitParts
  readonly #statement: TrackedStatement<R>
  readonly #bookmark: Bookmark | undefined
  /** Set only for a read. */
  readonly #needs: ReadNeeds | undefined
  readonly #commit: Commit
  /** Whether commit wait holds this statement, provided that the database has commit wait. */
  readonly #wantsCommitWait: boolean

  /** A read's fence, with the primary's timeline and the end of its WAL when the fence was computed. */
  #fence: Fence = NO_FENCE
  #timeline: string | undefined
  #walEnd: bigint | undefined

  /** The state just before the statement is sent. The answer says nothing about later changes of that state. */
  #seen: Seen | undefined
  #doubts = 0
  #cacheWrite: KeptWrite | undefined
  #isCaptured = false

  constructor(parts: CommitParts, statement: TrackedStatement<R>) {
    const { mode, session, options, consequences } = statement
    const { read } = options
    this.#parts = parts
    this.#statement = statement
    this.#bookmark = options.bookmark ?? session?.bookmark
    this.#needs = read && (read.needs ?? mode.needs({ guarantee: read.guarantee }))

    this.#commit = new Commit(parts)
    this.#wantsCommitWait = this.#commit.add(session, consequences, consequences.isHeld ? options.writePolicy : COMMITTED)
  }

  /** Computes a read's fence. A write has none, but looks for a newer primary if its session knows of one. */
  prepare(): Promise<void> | undefined {
    const { mode, options } = this.#statement
    const { read, signal } = options
    if (read === undefined) {
      const finding = mode.findLaterPrimary?.()
      return finding && untilAborted(finding, signal)
    }

    const fence = mode.fenceOnPrimary?.(signal) ?? NO_FENCE
    if (fence instanceof Promise) return untilAborted(fence, signal).then(fence => this.#setFence(fence))
    this.#setFence(fence)
    return undefined
  }

  beforeSend(attempt: WriteAttempt): WritePlan | undefined {
    if (!this.#isFenceCurrent) {
      attempt.lease.release()
      return undefined
    }
    this.#checkPrimary(attempt)

    const { caches, cluster } = this.#parts.context
    const { session, options } = this.#statement
    const { own, read } = options
    const cachesRows = own !== undefined && session !== undefined && read === undefined

    this.#seen = this.#bookmark?.seen
    this.#doubts = session?.causal.doubts ?? 0
    this.#cacheWrite = cachesRows ? caches.begin(session.author, own.key, cluster.reached) : undefined

    this.#isCaptured = this.#commit.waitsForReplicas || this.#sessionNeedsPosition
    return { capture: this.#isCaptured, policy: this.#commit.policy }
  }

  follow<T>({ node, lease }: WriteAttempt, answer: Promise<T>): Promise<T> {
    const { callers } = this.#parts
    const source = sourceOf(node, lease)
    const noted = callers.stream(this.#requestBookmark(), source, answer)
    return this.#statement.options.isStream ? callers.stream(this.#bookmark, source, noted) : noted
  }

  afterAnswer(attempt: WriteAttempt, { captured, error, result }: Sent<R>): Promise<unknown> | undefined {
    const { context, callers } = this.#parts
    const { options, consequences } = this.#statement
    const { node, lease } = attempt
    const isUndone = error !== undefined

    if (this.#wantsCommitWait && options.read === undefined) context.onUnheldWrite?.()
    if (this.#bookmark !== undefined) callers.sawPrimary(this.#bookmark, sourceOf(node, lease), captured, this.#seen)
    if (!isUndone) this.#noteServed(attempt, captured)

    if (this.#cacheWrite !== undefined) {
      const rows = result === undefined ? undefined : options.own?.rowsOf(result)
      this.#commit.stage(this.#cacheWrite, rows && { rows })
    }

    const isCaptured = this.#isCaptured
    return this.#commit.end({ ...attempt, consequences, scopes: options.scopes, isCaptured, position: captured, isUndone })
  }

  acknowledge({ captured, wroteNothing }: Sent<R>, hasFailed: boolean): Promise<unknown> | undefined {
    const { options, consequences } = this.#statement
    if (hasFailed) return this.#commit.held
    if (!consequences.recordsPosition) return undefined

    const acknowledged = this.#commit.acknowledge(captured, consequences.getsPolicy !== false && !wroteNothing, options.signal)
    if (acknowledged !== undefined) options.handler?.onHeld?.()
    return acknowledged
  }

  #setFence(fence: Fence): void {
    const { log, timeline } = this.#parts.context.cluster
    this.#fence = fence
    this.#timeline = timeline
    this.#walEnd = log.newest
  }

  /** A read needs a new fence if the timeline has changed while it waited for its connection. */
  get #isFenceCurrent(): boolean {
    const { kind } = this.#fence
    return kind === 'none' || kind === 'possibly-lost' || this.#timeline === this.#parts.context.cluster.timeline
  }

  /** Releases the connection and throws if its server may lack a write of the session. */
  #checkPrimary({ lease }: WriteAttempt): void {
    const { cluster } = this.#parts.context
    const { mode, options } = this.#statement
    const fence = this.#fence
    if (options.on === undefined) mode.checkPrimary?.(lease)

    // The session has written in a later timeline. So this server is not the primary any more, and lacks that write.
    if (fence.kind === 'at' && isLater(fence.lineage, cluster.timeline)) {
      lease.release()
      throw refuseRead(new NoPrimaryError(cluster), mode, cluster)
    }
  }

  get #sessionNeedsPosition(): boolean {
    const { session, options, consequences } = this.#statement
    if (session === undefined) return false

    const isRecorded = consequences.recordsPosition && session.needs.recordsWrites
    return isRecorded || needsPosition(session, this.#fence, this.#needs, options.read?.reason)
  }

  /** If Tidemark has sent a read here, as after a replica's failure, the later reads of its HTTP request must see as much. */
  #requestBookmark(): Bookmark | undefined {
    const { session, options } = this.#statement
    const { read, scopes, share } = options
    if (read === undefined) return undefined

    const { side, showsReplicatedRows, fallback, reason = primaryReasonFor(fallback) } = read
    const facts = { side, share, scopes, reason, showsReplicatedRows, guarantee: this.#needs?.guarantee }
    return orderBookmarkOf(session, facts, this.#parts.callers)
  }

  /** Counts a read, and notes that the session has seen the primary's data. */
  #noteServed({ node, sentAt }: WriteAttempt, captured: Position | undefined): void {
    const { clock, cluster } = this.#parts.context
    const { session, options } = this.#statement
    const needs = this.#needs

    if (options.read !== undefined && needs !== undefined) {
      const { fallback, reason } = options.read
      const read = { node, fence: this.#fence, walEnd: this.#walEnd, doubts: this.#doubts, fallback, reason, needs }
      // Behind a pooler, every read brings a position along. See `needsPosition` for why the primary pool must not keep it.
      const isUnwanted = reason === 'primary-pool' && !this.#isCaptured
      const outcome =
        session === undefined
          ? noteRead(read, cluster)
          : noteSessionRead({ ...read, session }, isUnwanted ? undefined : captured, cluster)
      options.handler?.onServed?.(outcome, options.isStream ? 0 : clock.now() - sentAt)
    }

    session?.served.readFrom(Position.zero, 0)
  }
}
