/**
 * Computes the fence of a session's read. After a failover, it first checks which of the session's writes the new
 * primary has.
 */

import type { EngineNode, Lease } from '../../../core/engine/engine.ts'
import { positionOfWriter } from '../../../core/engine/position-of-writer.ts'
import { publish } from '../../../core/events/events.ts'
import { LostWriteError, type LostWrites, NotArrivedError } from '../../../core/execution/errors.ts'
import type { ExecutionContext } from '../../../core/execution/execution-context.ts'
import type { PrimaryAccess } from '../../../core/execution/primary-access.ts'
import type { Position } from '../../../core/position/position.ts'
import type { ScopeId } from '../../../core/position/scope-id.ts'
import { type Fence, keptOf } from '../../../core/routing/fence.ts'
import { endAppliedRedirect } from '../floors/redirect-floor.ts'
import type { Session } from '../session/session.ts'
import { neededBy } from '../token/history.ts'
import { fenceOf } from './fence-of.ts'
import { withFloor } from './floors.ts'
import { prepareOnPrimary, prepareSession } from './prepare-session.ts'

/** How a database reports the writes that its sessions have lost. */
export interface LossReporting {
  readonly lostWrites: LostWrites
  /** Called when a session has been told that its write at `position` is lost, or possibly lost. */
  readonly onLostWrite: (session: Session, position: Position) => void
}

type Context = ExecutionContext<Lease, EngineNode> & LossReporting
type Primary = Pick<PrimaryAccess<Lease, EngineNode>, 'acquire'>

export class Fences {
  readonly #context: Context
  readonly #primary: Primary

  constructor(context: Context, primary: Primary) {
    this.#context = context
    this.#primary = primary
  }

  /**
   * Returns the fence of a session's read. Returns a promise only if a server or the token store must be asked first,
   * which is rare.
   *
   * With the option `lostWrites: 'error'`, it throws {@link LostWriteError} for a write that may be lost. If `signal`
   * has aborted, no caller would get that error. So the session keeps the write, and its next read reports the loss.
   *
   * `onPrimary`: an uncertain session is not settled first, because the primary serves the read or the caller has its own fence.
   */
  of(
    session: Session,
    scopes: readonly ScopeId[] | undefined,
    signal: AbortSignal | undefined,
    onPrimary = false,
  ): Fence | Promise<Fence> {
    const lookup = session.startLookup()
    if (lookup !== undefined) return lookup.then(() => this.of(session, scopes, signal, onPrimary))
    return this.#preparedFence(session, scopes, signal, onPrimary)
  }

  /** As {@link of}, for a read that the ladder routes by the session's positions alone. */
  forLadder(session: Session, scopes: readonly ScopeId[] | undefined, signal: AbortSignal | undefined): Fence | Promise<Fence> {
    const fence = this.of(session, scopes, signal)
    if (!session.isStored && session.causal.floors.isEmpty) return fence

    const { cluster } = this.#context
    endAppliedRedirect(session.causal.floors, session.codec, cluster)

    if (fence instanceof Promise) return fence.then(known => withFloor(known, session, cluster, scopes))
    return withFloor(fence, session, cluster, scopes)
  }

  /**
   * As {@link of}, for a read that goes the way of a write. The primary has the writes of the user's other devices, unless a
   * failover has lost them. So only then is the token store asked. If the failover came before this process began, the store
   * keeps the position, and the user's next read by the ladder reports the loss.
   */
  onPrimary(session: Session, signal: AbortSignal | undefined): Fence | Promise<Fence> {
    const checksStore = this.#context.lostWriteDetector.hasSeenFailover || session.needs.request === undefined
    return checksStore ? this.of(session, undefined, signal, true) : this.#preparedFence(session, undefined, signal, true)
  }

  #preparedFence(
    session: Session,
    scopes: readonly ScopeId[] | undefined,
    signal: AbortSignal | undefined,
    onPrimary: boolean,
  ): Fence | Promise<Fence> {
    const { cluster } = this.#context
    const { timeline } = cluster

    const preparing = onPrimary ? prepareOnPrimary(session, this.#context) : prepareSession(session, this.#context)
    if (preparing === undefined) return this.#fenceNow(session, scopes, signal)

    // Only once per timeline. A position that cannot be judged after that is not waited for again.
    return preparing.then(() =>
      cluster.timeline === timeline
        ? this.#fenceNow(session, scopes, signal)
        : this.#preparedFence(session, scopes, signal, onPrimary),
    )
  }

  /**
   * Decides whether a write may be sent after it has waited for the session's earlier writes from other regions.
   * `hasAll`: all of them have arrived here. If some are missing, and the option `lostWrites` is `'error'`, it throws
   * {@link LostWriteError} or {@link NotArrivedError}. Otherwise the write is sent, and `session.lastWrite` says that
   * earlier writes are missing.
   */
  async reportLossBeforeWrite(session: Session, hasAll: boolean, signal: AbortSignal | undefined): Promise<void> {
    // A write that a failover in another region may have cut off can still arrive, and meet this one.
    session.causal.beforeWrite(hasAll)
    if (hasAll || this.#context.lostWrites !== 'error') return
    await this.of(session, undefined, signal)
    throw new NotArrivedError()
  }

  /**
   * Whether Tidemark knows a position that includes everything that the session's reads must see. `false`: the position
   * of a write is not known, a write may be lost, or it has not arrived from another region. Never rejects.
   */
  async isCertain(session: Session): Promise<boolean> {
    await prepareSession(session, this.#context)
    const fence = fenceOf(session.causal.here, session.guarantee, this.#context.cluster)
    return !session.causal.lacksAbroad && (fence.kind === 'none' || fence.kind === 'at')
  }

  /**
   * After a failover, converts `position` into a position in the new primary's log. Leaves out writes that may be lost.
   * First it asks the servers what the failover has kept, if that is not known yet. Never rejects.
   */
  async keptOf(position: Position): Promise<Position> {
    const { cluster, lostWriteDetector } = this.#context
    await lostWriteDetector.prepare(position)
    return keptOf(position, cluster)
  }

  #fenceNow(session: Session, scopes: readonly ScopeId[] | undefined, signal: AbortSignal | undefined): Fence | Promise<Fence> {
    const { cluster, lostWrites } = this.#context
    const fence = fenceOf(session.causal.here, session.guarantee, cluster, scopes)
    if (fence.kind !== 'possibly-lost') return withRemarks(fence, session, scopes)
    this.#reportLoss(session, fence)
    return lostWrites === 'reissue' ? fence : this.#failLost(session, fence, signal)
  }

  /**
   * Throws {@link LostWriteError}, and makes sure that the session gets it only once. For that, the session replaces
   * the position of the lost write by the primary's present position. If the primary does not answer, the session
   * only forgets the lost position. The token store still has it then, so the loss is reported again.
   */
  async #failLost(
    session: Session,
    fence: Extract<Fence, { readonly kind: 'possibly-lost' }>,
    signal: AbortSignal | undefined,
  ): Promise<never> {
    const { cluster } = this.#context
    const { position, verdict } = fence
    const { doubts } = session.causal
    signal?.throwIfAborted()
    const settled = await this.#primaryPosition(signal).catch(() => undefined)
    signal?.throwIfAborted()
    if (settled === undefined) session.causal.letGo(position)
    else session.settle(settled, doubts, position)
    const { lineage, offset } = position.entries[0] ?? {}
    const known = lineage === undefined || offset === undefined ? undefined : cluster.ancestor(lineage)
    const error = new LostWriteError(verdict, position.toString(), cluster.timeline, known?.includedUpTo)
    if (!session.quiet) publish('tidemark:refused', () => ({ db: cluster.name, code: error.code, waitedMs: 0 }))
    throw error
  }

  /** Asks the primary for its position. `undefined`: the server gives none, or is not the primary any more. */
  async #primaryPosition(signal: AbortSignal | undefined): Promise<Position | undefined> {
    const { nodes } = this.#context
    const { lease, node } = await this.#primary.acquire({ signal })
    return positionOfWriter(lease, nodes.get(node)!, this.#context)
  }

  #reportLoss(session: Session, { position, verdict }: Extract<Fence, { readonly kind: 'possibly-lost' }>): void {
    const { cluster, onLostWrite } = this.#context
    const { timeline, name } = cluster
    session.served.degradeTo('possibly-lost')
    // A canary is no user, so its loss is not counted.
    if (!session.quiet) onLostWrite(session, position)
    publish('tidemark:possibly-lost', () => ({ db: name, position: position.toString(), verdict, lineage: timeline }))
  }
}

/** Adds what the read's outcome must know of its session. No session has both other regions and included objects. */
function withRemarks(fence: Fence, { causal, guarantee }: Session, scopes: readonly ScopeId[] | undefined): Fence {
  if (causal.lacksAbroad) return { ...fence, lacksAbroad: true }

  const hasObjects = causal.floors.timed?.objects !== undefined
  return hasObjects ? { ...fence, withoutObjects: neededBy(causal.history, guarantee, scopes) } : fence
}
