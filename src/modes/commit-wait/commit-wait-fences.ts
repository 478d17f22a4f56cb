/** The fence of a read with commit wait: a recent position of the primary (`recent-fences.ts`), or else that of `latest`. */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { ExecutionContext } from '../../core/execution/execution-context.ts'
import { fenceAt, type LatestFences } from '../../core/latest/latest-fences.ts'
import { Position } from '../../core/position/position.ts'
import { admits, entriesOf, type Fence, opens, positionOf, splitPosition } from '../../core/routing/fence.ts'
import type { Ladder } from '../../core/routing/ladder.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import type { ModeRead } from '../../core/seam/mode.ts'
import type { Regions } from '../regions/regions.ts'
import type { Fences } from '../sessions/fences/fences.ts'
import { latestWithOwn } from '../sessions/fences/latest-with-own.ts'
import type { Session } from '../sessions/session/session.ts'
import type { RecentFence, RecentFences } from './recent-fences.ts'

interface Parts {
  readonly context: ExecutionContext<Lease, EngineNode> & { readonly regions?: Regions | undefined }
  readonly latest: LatestFences<Lease, EngineNode>
  readonly fences: Fences
  /** `undefined`: commit wait is not configured. */
  readonly recent: RecentFences | undefined
}

export class CommitWaitFences {
  readonly #parts: Parts

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** For a read without a session. */
  of(read: ModeRead, ladder: Ladder): Fence | Promise<Fence> {
    return this.#recentFence() ?? this.#parts.latest.of(read, ladder)
  }

  /**
   * **A known user without a token is uncertain, but needs no position from the primary.** Settling the session would put the
   * primary's newest position into the fence, and under steady writes no replica ever has that. It would also add nothing: the
   * user's earlier writes were acknowledged before this read began, so a recent position covers them like anybody else's.
   *
   * The session stays uncertain, and so does any token that it issues. A later read that relies on tokens, in this request or
   * on another route, therefore still asks the primary before it trusts a lagging replica.
   */
  ofSession(session: Session, read: ModeRead, ladder: Ladder): Fence | Promise<Fence> {
    const { scopes, signal } = read.options
    const own = this.#parts.fences.of(session, scopes, signal, !this.#mustSettle(session))
    const join = (fence: Fence) =>
      this.#recentWith(fence, session) ?? latestWithOwn(read, ladder, { fence, isKept: false }, this.#parts)
    return own instanceof Promise ? own.then(join) : join(own)
  }

  /**
   * If no replica has the recent position, one may still serve with `latest`: a replica that is out of sync, or one that lags
   * only in other tables.
   */
  #recentFence(): RecentFence | undefined {
    const { cluster, latestByTable } = this.#parts.context
    const fence = this.#parts.recent?.fence()
    if (fence === undefined || cluster.nodes.some(node => isReadable(node, undefined) && opens(fence, node))) return fence
    return latestByTable || cluster.nodes.some(node => isReadable(node, undefined) && !admits(fence, node)) ? undefined : fence
  }

  /**
   * Whether the session, if it is uncertain, may have a write that commit wait does not cover. An in-doubt commit may have
   * finished after its hold, and a write in another region has not waited for the replicas here. A redirect may have seen a
   * write that was still held.
   */
  #mustSettle(session: Session): boolean {
    return session.causal.isInDoubt || session.causal.redirect !== undefined || this.#parts.context.regions !== undefined
  }

  /**
   * Joins a recent position with the session's own, which may be of a write that skipped the wait. `undefined`: the
   * primary must be asked.
   */
  #recentWith(own: Fence, session: Session): Fence | undefined {
    const { cluster } = this.#parts.context
    const isInDoubt = own.kind === 'primary' && this.#mustSettle(session)
    const recent = isInDoubt || own.kind === 'possibly-lost' ? undefined : this.#recentFence()
    const position = positionOf(own)
    if (recent === undefined || (position === undefined && !own.lacksAbroad)) return recent
    if (position?.entries.some(({ lineage }) => !cluster.isWritten(lineage))) return undefined

    const joined = splitPosition(Position.of([...entriesOf(recent), ...(position?.entries ?? [])]))
    return { ...fenceAt(joined), incarnations: recent.incarnations, ...(own.lacksAbroad && { lacksAbroad: true }) }
  }
}
