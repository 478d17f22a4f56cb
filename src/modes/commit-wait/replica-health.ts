/**
 * Decides which replicas are worth waiting for. Safety does not depend on it.
 *
 * A hold that times out does not prove lag, because this process may have been slow. So a replica is late only if it lacks a
 * commit in its response to a poll that was sent when the commit was older than the bound.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Monitor } from '../../core/cluster/monitor.ts'
import type { WaitingRoom } from '../../core/cluster/waiting-room.ts'
import type { Node } from '../../core/node/node.ts'
import type { Position } from '../../core/position/position.ts'
import type { Clock } from '../../core/time/clock.ts'

/** A replica is out of sync when it has been late for this long. An unusable replica is out of sync at once. */
const LEAVE_MS = 500
/** A replica is in sync again after this long without a problem. With a longer time, recurring stalls would keep it out. */
const RETURN_MS = 3_000

export interface ReplicaProblem {
  readonly reason: 'unusable' | 'lagging'
  readonly since: number
}

interface Health {
  problem?: ReplicaProblem | undefined
  /** When the problem was last confirmed. */
  problemSeenAt: number
  /** The last commit for which the replica was late, unless it had a later one in time. */
  late?: { readonly since: number; readonly position: Position } | undefined
  /** Unlike `late`, this outlasts the replica's return. */
  wasLastCommitLate?: boolean
  isPolling?: boolean
}

export interface HealthContext {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly monitor: Monitor
  readonly waitingRoom: WaitingRoom
}

export class ReplicaHealth {
  readonly #boundMs: number
  readonly #context: HealthContext
  readonly #states = new WeakMap<Node, Health>()
  #isCheckingLag = false

  constructor(boundMs: number, context: HealthContext) {
    this.#boundMs = boundMs
    this.#context = context
  }

  /** Why the replica is out of sync. `undefined`: it is healthy. */
  problem(node: Node): ReplicaProblem | undefined {
    return this.#state(node).problem
  }

  /** Whether the replica was late for the last commit that was checked. Without writes, a lagging replica returns nonetheless. */
  wasLastCommitLate(node: Node): boolean {
    return this.#state(node).wasLastCommitLate === true
  }

  /** Call it whenever the node has responded or failed. */
  update(node: Node): void {
    const health = this.#state(node)
    const { late, problem } = health
    const now = this.#context.clock.now()
    const isLagging = late !== undefined && this.#lacks(node, late.position) && node.health.observedAt - late.since >= LEAVE_MS

    if (!node.usable || isLagging) {
      const reason = node.usable ? 'lagging' : 'unusable'
      if (problem?.reason !== reason) health.problem = { reason, since: now }
      health.problemSeenAt = now
    } else if (problem !== undefined && now - health.problemSeenAt >= RETURN_MS) {
      health.problem = undefined
      health.late = undefined
    }
  }

  /** Checks after the bound which replicas have a commit. It follows one commit at a time, and ignores those in between. */
  async checkLag(commitPosition: () => Position | undefined | Promise<Position | undefined>): Promise<void> {
    const { clock, cluster, waitingRoom } = this.#context
    if (this.#isCheckingLag || cluster.nodes.length === 1) return
    this.#isCheckingLag = true

    const position = await commitPosition()
    // No replica can get a position that the primary has not flushed.
    for (const { lineage, offset } of position?.entries ?? []) waitingRoom.onWanted(lineage, offset, true)

    clock.setTimer(() => {
      this.#isCheckingLag = false
      if (position === undefined) return
      for (const node of cluster.nodes) void this.#checkReplica(node, position)
    }, this.#boundMs)
  }

  async #checkReplica(node: Node, position: Position): Promise<void> {
    const health = this.#state(node)
    if (health.isPolling) return

    health.isPolling = true
    if (this.#lacks(node, position)) await this.#context.monitor.poll(node)
    health.isPolling = false

    health.wasLastCommitLate = this.#lacks(node, position)
    if (health.wasLastCommitLate) {
      health.late = { since: health.late?.since ?? node.health.observedAt, position }
      this.update(node)
    } else {
      health.late = undefined
    }
  }

  /** Ignores a commit of a former primary, which may be lost and then never arrives. */
  #lacks(node: Node, { entries }: Position): boolean {
    if (!node.usable || node.balanced || node.role !== 'replica') return false
    return entries.some(
      ({ lineage, offset }) => this.#context.cluster.isWritten(lineage) && !node.position.hasApplied(lineage, offset),
    )
  }

  #state(node: Node): Health {
    let health = this.#states.get(node)
    if (health === undefined) {
      health = { problemSeenAt: Number.NEGATIVE_INFINITY }
      this.#states.set(node, health)
    }
    return health
  }
}
