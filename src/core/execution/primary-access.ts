/**
 * Finds a connection to the primary. It must lead to the node that Tidemark has accepted as the primary. The server
 * there must still take writes, in the timeline that Tidemark knows as the present one.
 */

import { acquireFrom } from '../engine/acquire-from.ts'
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ConnectionWait } from '../fairness/connection-wait.ts'
import type { Caller } from '../fairness/fair-queue.ts'
import type { Share } from '../fairness/pool-shares.ts'
import type { Node } from '../node/node.ts'
import type { Unsubscribe } from '../node/node-list.ts'
import type { Position } from '../position/position.ts'
import { settleWithin } from '../time/settle-within.ts'
import { untilAborted } from '../time/until-aborted.ts'
import { NoPrimaryError } from './errors.ts'
import type { ExecutionContext, NodeLease } from './execution-context.ts'
import type { FailoverRetry } from './failover-retry.ts'
import { FailoverWait, type PrimaryNeed } from './failover-wait.ts'
import type { InFlight } from './in-flight.ts'
import { noteError } from './node-errors.ts'
import { SlowAddress } from './slow-address.ts'

/** The search for the primary fails after this many connections that lead to another server. */
const MAX_TRIES = 3

/** The part of a `Mode` that matters here. */
export interface PrimaryUser {
  /** Whose turn a request takes in a queue. Default: all requests share one line. */
  readonly caller?: Caller
  /** Returns a promise if the known primary may be outdated, while all servers are asked. Never rejects. */
  findLaterPrimary?(): Promise<void> | undefined
}

export interface PrimaryWait extends Omit<ConnectionWait, 'leftMs'> {
  /** Its caller is the default `caller`. */
  readonly mode?: PrimaryUser | undefined
  /** Knows how much of the user's connection timeout the request has used already. */
  readonly retry?: FailoverRetry
}

export interface PrimaryRequest extends PrimaryWait {
  readonly need: PrimaryNeed
  readonly retry: FailoverRetry
}

export class PrimaryAccess<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #inFlight: InFlight<L>
  readonly failover: FailoverWait
  #renumbering: Promise<unknown> | undefined

  constructor(context: ExecutionContext<L, N>, inFlight: InFlight<L>) {
    this.#context = context
    this.#inFlight = inFlight

    const isAnswering = (signal: AbortSignal) => this.position(signal).then(Boolean, () => false)
    this.failover = new FailoverWait(context, isAnswering)
    const slowAddress = new SlowAddress(this.failover, isAnswering)
    context.cluster.onChange(node => slowAddress.onChange(node))
  }

  /** Returns a free connection to the primary, if there is one now. */
  take(share?: Share): NodeLease<L> | undefined {
    const node = this.#context.cluster.primary
    const lease = node && this.#context.nodes.get(node)?.take(share)
    if (node === undefined || lease === undefined) return undefined

    if (this.#writesHere(lease, node) && this.#announceTimeline(lease) === undefined) return { lease, node }
    lease.release()
    return undefined
  }

  /** Waits for a connection to the primary. Rejects with the driver's error, or {@link NoPrimaryError}. */
  async acquire(wait: PrimaryWait = {}): Promise<NodeLease<L>> {
    const { signal, mode, share } = wait
    const { cluster, monitor } = this.#context
    const finding = mode?.findLaterPrimary?.()
    if (finding !== undefined) await untilAborted(finding, signal)

    let hasReconnected = false
    // Nothing has been sent yet, so a retry repeats no write.
    for (let tries = 0; tries < MAX_TRIES + Number(hasReconnected); tries++) {
      const free = this.take(share)
      if (free !== undefined) return free

      if (cluster.isRenumbering) {
        await untilAborted(this.#renumbered(), signal)
        continue
      }

      const node = cluster.primary ?? this.#declared()
      const reconnecting = this.#isMissing(node) && !hasReconnected ? monitor.reconnect() : undefined
      if (reconnecting !== undefined) {
        hasReconnected = true
        await untilAborted(reconnecting, signal)
        continue
      }
      if (node === undefined) break

      const lease = await this.#waitForConnection(node, wait)
      if (lease === undefined) continue

      if (!this.#writesHere(lease, node)) {
        lease.release()
        continue
      }

      const announcing = this.#announceTimeline(lease)
      if (announcing === undefined) return { lease, node }
      lease.release()
      await untilAborted(announcing, signal)
    }

    monitor.nudge()
    throw new NoPrimaryError(cluster)
  }

  /** As {@link acquire}, but waits out a failover. `undefined`: there is a primary again, and the request must start over. */
  async acquireOrWait(request: PrimaryRequest): Promise<NodeLease<L> | undefined> {
    const { need, retry, signal } = request

    // If the wait runs out, the statement is sent all the same, and the server decides.
    const isHeld = this.failover.holds(need)
    if (isHeld && (await retry.hold(need, signal))) return undefined

    try {
      const leased = await this.acquire(request)
      // Late polls hold a request only once. Otherwise it could lose its turn in a full pool again and again.
      if (isHeld || (retry.hasTimeLeft && this.failover.isPollLate)) return leased

      // The primary may have stopped or become read-only meanwhile. A transaction that began there would fail at its first write.
      const confirming = need === 'read' || retry.hasAwaitedPoll ? undefined : this.failover.confirming
      if (confirming === undefined && !this.failover.holds(need)) return leased
      leased.lease.release()
      if (confirming !== undefined) await retry.awaitPoll(confirming, signal)
    } catch (error) {
      if (!(await retry.afterError(error, signal))) throw error
    }
    return undefined
  }

  /**
   * Asks the primary for its position, and waits for the answer as a write would. `undefined`: the primary has refused, or
   * was replaced. Rejects only when `signal` aborts.
   */
  position(signal: AbortSignal | undefined): Promise<Position | undefined> {
    const { cluster, nodes } = this.#context
    const queryPosition = async ({ lease, node }: NodeLease<L>) => {
      const use = this.#inFlight.enter(node, lease, false)
      const target = nodes.get(node)
      // A silent primary would keep the connection after the caller has left.
      const cut = () => target?.cut(lease)
      signal?.addEventListener('abort', cut)
      const seen = await target?.locate(lease).catch(() => undefined)
      signal?.removeEventListener('abort', cut)

      const counts = seen !== undefined && !signal?.aborted && use.successor === undefined && this.#writesHere(lease, node)
      this.#inFlight.leave(use)
      lease.release(!counts)
      return counts ? cluster.positionOf(seen) : undefined
    }

    return untilAborted(
      this.acquire({ signal }).then(queryPosition, () => undefined),
      signal,
    )
  }

  /** A primary that answers and is refused may belong to a new system. The other addresses decide that (`system-check.ts`). */
  #isMissing(node: Node | undefined): boolean {
    return node === undefined || (node === this.#context.cluster.primary && node.health.reachable && !node.usable)
  }

  /** Waits in the pool of `node`. Resolves to `undefined` if the node is replaced or lost meanwhile. */
  #waitForConnection(node: Node, wait: PrimaryWait): Promise<L | undefined> {
    const { signal, mode, caller = mode?.caller, share } = wait
    const spentMs = wait.retry?.spentMs ?? 0
    const leftMs = spentMs > 0 && node.waitLimitMs !== undefined ? Math.max(1, node.waitLimitMs - spentMs) : undefined
    const acquire = (own: AbortSignal) => acquireFrom(this.#context.nodes.get(node)!, { signal: own, caller, leftMs, share })

    return this.#inFlight.arrival(node, acquire, signal).catch(error => {
      if (!signal?.aborted) noteError(error, node, true, this.#context)
      throw error
    })
  }

  /**
   * Whether the connection still leads to the primary. Another node may have become the primary during the wait. Or the
   * server may have changed its role while the connection was kept.
   */
  #writesHere({ writes }: L, node: Node): boolean {
    const { cluster } = this.#context
    return node === cluster.primary && writes !== undefined && writes === cluster.timeline
  }

  /**
   * With several regions, a new primary must tell the other regions of its new timeline before it takes any write.
   * Returns a promise until that is done: see `regions/region-rows.ts`.
   */
  #announceTimeline({ writes }: L): Promise<void> | undefined {
    return writes === undefined ? undefined : this.#context.announceTimeline?.(writes)
  }

  /** Resolves when the chosen server's timeline has its new number, or after a poll's timeout. All callers share one wait. */
  #renumbered(): Promise<unknown> {
    const { cluster, clock, pollTimeoutMs } = this.#context
    let stop: Unsubscribe | undefined
    const done = () =>
      new Promise<void>(resolve => {
        stop = cluster.onChange(() => cluster.isRenumbering || resolve())
      })

    this.#renumbering ??= settleWithin(clock, pollTimeoutMs, done).finally(() => {
      stop?.()
      this.#renumbering = undefined
    })
    return this.#renumbering
  }

  /** The server to try while none is the primary. Not if its connection error would hide that another one was promoted. */
  #declared(): Node | undefined {
    const { choice } = this.#context.cluster
    if (choice.action === 'refuse' && choice.refusal.kind === 'still-followed') return undefined

    for (const [node, { spec }] of this.#context.nodes) if (spec.declaredPrimary && node.role !== 'replica') return node
    return undefined
  }
}
