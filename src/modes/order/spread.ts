/**
 * Spreads long-lived callers over the replicas. Callers stay on their replica, so a replica that returns would get none.
 *
 * Each caller that outlives a round is counted on its replica. It moves only if that makes the last round's counts more
 * even. A move may cost a wait, so callers that are evenly spread never move.
 */
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Node } from '../../core/node/node.ts'
import { type Fence, isOvertaken, opens } from '../../core/routing/fence.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import type { Bookmark } from '../bookmarks/bookmark.ts'

const ROUND_MS = 1_000

export class Spread {
  readonly #cluster: Cluster
  #round = 0
  #endsAt = Number.NEGATIVE_INFINITY
  /** The number of callers on each replica, in this round and in the previous one. */
  #counts = new Map<Node, number>()
  #previousCounts = new Map<Node, number>()

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  /** Call it for each read. Returns the replica that the caller should move to, if any. */
  chooseMove(bookmark: Bookmark, fence: Fence, now: number): Node | undefined {
    if (now >= this.#endsAt) this.#startRound(now)

    // Count a caller only at its first read in a round, and only if it has read in an earlier one.
    const { replica, round } = bookmark
    bookmark.round = this.#round
    bookmark.firstRound ??= this.#round
    if (replica === undefined || round === undefined || round === this.#round) return undefined

    // A caller that has not been counted before is missing from the previous counts, so it stays.
    const target = round === bookmark.firstRound ? replica : this.#leastLoaded(replica, fence)
    add(this.#counts, target, 1)
    if (target === replica) return undefined

    // Later callers of this round must see the move, or they would all choose the same replica.
    add(this.#previousCounts, replica, -1)
    add(this.#previousCounts, target, 1)
    return target
  }

  #startRound(now: number): void {
    this.#round++
    this.#endsAt = now + ROUND_MS
    this.#previousCounts = this.#counts
    this.#counts = new Map()
  }

  /** The replica that would have the fewest callers for its weight, counting this caller. A tie goes to `current`. */
  #leastLoaded(current: Node, fence: Fence): Node {
    const cluster = this.#cluster
    const load = (node: Node) => ((this.#previousCounts.get(node) ?? 0) + Number(node !== current)) / node.weight
    const isAsNear = (node: Node) => cluster.region === undefined || node.region === current.region

    return cluster.nodes
      .filter(node => isReadable(node, undefined) && !node.balanced && isAsNear(node))
      .filter(node => opens(fence, node) && !isOvertaken(fence, cluster, node))
      .reduce((best, node) => (load(node) < load(best) ? node : best), current)
  }
}

function add(counts: Map<Node, number>, node: Node, callers: number): void {
  counts.set(node, (counts.get(node) ?? 0) + callers)
}
