/**
 * Decides which replicas are worth waiting for. Safety does not depend on it.
 *
 * A hold that times out proves no lag: this process may have been slow. So a replica is late only if it lacks a commit in its
 * answer to a poll that was sent when the commit was older than the bound.
 */

import type { Cluster } from '../cluster/cluster.js'
import type { Monitor } from '../cluster/monitor.js'
import type { WaitingRoom } from '../cluster/waiting-room.js'
import type { Node } from '../node/node.js'
import type { Position } from '../position/position.js'
import type { Clock } from '../support/clock.js'

/** A replica is out of sync when it has been late for this long. An unusable replica is out of sync at once. */
const LEAVE_MS = 500
/** A replica is in sync again after this long without trouble. With a longer time, recurring stalls would keep it out. */
const RETURN_MS = 3_000

export interface Trouble {
  readonly reason: 'unusable' | 'lagging'
  readonly since: number
}

interface Health {
  trouble?: Trouble | undefined
  /** The last commit for which the replica was late, unless it had a later one in time. */
  late?: { readonly since: number; readonly position: Position } | undefined
  isAsked?: boolean
  troubledAt: number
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
  readonly #known = new WeakMap<Node, Health>()
  #isTiming = false

  constructor(boundMs: number, context: HealthContext) {
    this.#boundMs = boundMs
    this.#context = context
  }

  troubleOf(node: Node): Trouble | undefined {
    return this.#of(node).trouble
  }

  /** Call it whenever the node has answered or failed. */
  judge(node: Node): void {
    const health = this.#of(node)
    const { late, trouble } = health
    const now = this.#context.clock.now()
    const isLate = late !== undefined && this.#lacks(node, late.position)
    if (!node.usable || (isLate && node.observedAt - late.since >= LEAVE_MS)) {
      const reason = node.usable ? 'lagging' : 'unusable'
      if (trouble?.reason !== reason) health.trouble = { reason, since: now }
      health.troubledAt = now
    } else if (trouble !== undefined && now - health.troubledAt >= RETURN_MS) {
      health.trouble = health.late = undefined
    }
  }

  /** Checks after the bound which replicas have a commit. It takes one commit at a time, and ignores those in between. */
  async time(positionOfCommit: () => Position | undefined | Promise<Position | undefined>): Promise<void> {
    const { clock, cluster, waitingRoom } = this.#context
    if (this.#isTiming || cluster.nodes.length === 1) return
    this.#isTiming = true
    const position = await positionOfCommit()
    // No replica can get a position that the primary has not flushed.
    for (const { lineage, offset } of position?.entries ?? []) waitingRoom.onWanted(lineage, offset, true)
    clock.setTimer(() => {
      this.#isTiming = false
      if (position !== undefined) for (const node of cluster.nodes) void this.#check(node, position)
    }, this.#boundMs)
  }

  async #check(node: Node, position: Position): Promise<void> {
    const health = this.#of(node)
    if (health.isAsked) return
    health.isAsked = true
    if (this.#lacks(node, position)) await this.#context.monitor.ask(node)
    health.isAsked = false
    health.late = this.#lacks(node, position) ? { since: health.late?.since ?? node.observedAt, position } : undefined
    if (health.late !== undefined) this.judge(node)
  }

  /** A commit of a former primary may be lost, and then never arrives. */
  #lacks(node: Node, { entries }: Position): boolean {
    if (!node.usable || node.balanced || node.role !== 'replica') return false
    return entries.some(({ lineage, offset }) => this.#context.cluster.isWritten(lineage) && !node.hasApplied(lineage, offset))
  }

  #of(node: Node): Health {
    if (!this.#known.has(node)) this.#known.set(node, { troubledAt: Number.NEGATIVE_INFINITY })
    return this.#known.get(node)!
  }
}
