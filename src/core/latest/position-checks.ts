/** Answers questions about positions that arise outside a routed statement. Each one first waits for the request gate. */

import { replicaTarget } from '../cluster/target.ts'
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { PrimaryAccess } from '../execution/primary-access.ts'
import type { RequestGate } from '../execution/request-gate.ts'
import type { Node } from '../node/node.ts'
import { Position } from '../position/position.ts'
import { entriesOf, type Fence, isOvertaken, opens, splitPosition } from '../routing/fence.ts'
import { type WaitAllowance, whileWaiting } from '../routing/wait-allowance.ts'
import { untilAborted } from '../time/until-aborted.ts'
import type { HeldCommits } from './held-commits.ts'
import { fenceAt, type LatestFences } from './latest-fences.ts'

/** A read on a replica's connection that the caller has kept. */
export interface KeptRead<L extends Lease> {
  readonly node: Node
  readonly lease: L
  /** How long to wait for the replica. With 0, its position is queried once. */
  readonly budgetMs: number
  /** What that wait counts against. Default: nothing. */
  readonly allowance?: WaitAllowance | undefined
  readonly signal?: AbortSignal | undefined
  /** The read has commit wait, so only the writes that were acknowledged with it count. */
  readonly isRecentEnough: boolean
  /** No other server can serve the read, so it also waits for a silent primary. */
  readonly isPinned: boolean
}

interface PositionParts<L extends Lease, N extends EngineNode<L>> {
  readonly context: ExecutionContext<L, N>
  readonly gate: RequestGate
  readonly latest: LatestFences<L, N>
  readonly primary: PrimaryAccess<L, N>
  /** For `KeptRead.isRecentEnough`: a position that is enough without a query. `undefined`: there is none. */
  readonly recentFence: () => Extract<Fence, { readonly kind: 'at' }> | undefined
}

export class PositionChecks<L extends Lease, N extends EngineNode<L>> {
  readonly #parts: PositionParts<L, N>

  constructor(parts: PositionParts<L, N>) {
    this.#parts = parts
  }

  /** @internal For transactions. A single read is confirmed by `read/same-answer.ts`. */
  get heldCommits(): HeldCommits<L, N> {
    return this.#parts.latest.heldCommits
  }

  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. Never rejects. */
  latest(): Promise<Position | undefined> {
    return this.#parts.gate.whenReady(undefined, async () => {
      const latest = await this.#parts.latest.queries.fetch()
      return latest && Position.of(entriesOf(latest))
    })
  }

  /**
   * Waits until the read's replica has every commit that was acknowledged before this call. Resolves to whether it has. Rejects
   * only when the read's `signal` aborts.
   */
  reachesLatest(read: KeptRead<L>): Promise<boolean> {
    return this.#parts.gate.whenReady(read.signal, () => this.#reaches(read))
  }

  async #reaches({ node, lease, budgetMs, allowance, signal, isRecentEnough, isPinned }: KeptRead<L>): Promise<boolean> {
    const { context, primary, recentFence } = this.#parts
    const { clock, cluster, router, monitor } = context
    const { queries } = this.#parts.latest

    const recent = isRecentEnough ? recentFence() : undefined
    const fetched = recent && !isOvertaken(recent, cluster, node) ? recent : await untilAborted(queries.fetch(), signal)
    const late = fetched === undefined && isPinned ? await primary.position(signal) : undefined
    const latest = late?.isZero === false ? splitPosition(late) : fetched
    if (latest === undefined) return false

    const fence = fenceAt(latest)
    const waitForReplica = () => router.waitingRoom.waitForAll(entriesOf(latest), budgetMs, signal, replicaTarget(node.id))
    if (!opens(fence, node) && budgetMs === 0) await untilAborted(monitor.poll(node), signal)
    else if (!opens(fence, node)) await whileWaiting(allowance, clock, waitForReplica())
    return (
      opens(fence, node) &&
      lease.incarnation === node.incarnation &&
      (late?.entries ?? [latest]).some(({ lineage }) => lineage === cluster.timeline)
    )
  }
}
