/**
 * Gets the connections of one quorum read, and decides whether it may go on waiting for them.
 *
 * A quorum's timeout exists for silent servers. If it also covered a pool's queue, a burst would fail on healthy replicas while the
 * primary is down. A full pool alone proves nothing, though, because a silent server's pool fills up too. So the timeout starts again
 * only if every awaited server had a queue, and has answered a position query since the timeout began.
 *
 * A read that the primary can take over leaves at the timeout, as any read leaves an overloaded replica.
 */

import { acquireFrom } from '../../core/engine/acquire-from.ts'
import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { SeparatePool, Share } from '../../core/fairness/pool-shares.ts'
import type { Node } from '../../core/node/node.ts'
import type { ReadingParts } from '../../core/read/read-request.ts'
import { isFull } from '../../core/routing/pick-replica.ts'
import { isForReplicasOnly, type ReadPlacement } from '../../core/routing/replicas-only.ts'

/**
 * The pool's default time limit has ended a wait in a queue that advances (`walk/overload.ts`). The whole quorum starts again.
 * If the read kept its other connections and went to the end of this queue, the reads ahead of it could be waiting for those.
 */
export class StillQueued extends Error {}

export class QuorumConnections<L extends Lease, N extends EngineNode<L> = EngineNode<L>> {
  readonly #parts: ReadingParts<L, N>
  readonly #placement: ReadPlacement
  readonly #share: SeparatePool | undefined
  /** The servers whose pool was full when the read arrived. */
  readonly #queuedAt = new Set<Node>()

  constructor(parts: ReadingParts<L, N>, placement: ReadPlacement, share?: Share) {
    this.#share = typeof share === 'object' ? share : undefined
    this.#parts = parts
    this.#placement = placement
  }

  get #mustQueue(): boolean {
    return !this.#parts.context.cluster.writable || isForReplicasOnly(this.#placement)
  }

  take(pool: EngineNode<L>): L | undefined {
    return pool.take(this.#share)
  }

  /** Waits for a connection. Rejects with the pool's error, or with {@link StillQueued}. */
  async acquire(pool: EngineNode<L>, signal: AbortSignal): Promise<L> {
    const { context, failedSetups, inFlight } = this.#parts
    const { clock, engine, router } = context
    const { node } = pool
    const requestedAt = clock.now()

    if (isFull(node)) this.#queuedAt.add(node)
    this.poll(node)
    const neverMove = () => false
    const unwatch = this.#mayQueueAt(node) ? router.overload.watch(node, neverMove, inFlight) : undefined

    try {
      const lease = await acquireFrom(pool, { signal, share: this.#share })
      if (unwatch !== undefined) router.overload.noteAdvance(node)
      return lease
    } catch (error) {
      if (engine.isFull?.(error)) failedSetups.noteFailure(node, error)

      const hasTimedOut = this.#mayQueueAt(node) && engine.rerouteReasonOf(error, true) === 'busy'
      throw hasTimedOut && router.overload.shouldRetry(node, requestedAt, this.#placement, inFlight) ? new StillQueued() : error
    } finally {
      unwatch?.()
    }
  }

  /** Call it when the timeout starts again, because it may end before the next regular poll. Concurrent reads share a poll. */
  poll(node: Node): void {
    if (this.#mayQueueAt(node)) void this.#parts.context.monitor.poll(node)
  }

  /** Whether only the queues of responsive servers have held the read since the time `since`. */
  isOnlyQueued(awaited: ReadonlySet<Node>, since: number): boolean {
    return [...awaited].every(node => this.#mayQueueAt(node) && node.usable && node.health.observedAt >= since)
  }

  #mayQueueAt(node: Node): boolean {
    return this.#queuedAt.has(node) && this.#mustQueue
  }
}
