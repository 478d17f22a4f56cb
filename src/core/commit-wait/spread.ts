/**
 * Spreads long-lived callers over the replicas. Callers stay on their replica, so a replica that returns would get none.
 *
 * Each caller that outlives a round is counted on its replica. It moves only if that makes the last round's counts more
 * even. A move may cost a wait, so callers that are evenly spread never move.
 */
import type { Cluster } from '../cluster/cluster.js'
import type { Node } from '../node/node.js'
import { type Fence, isOvertaken, opens } from '../routing/fence.js'
import { isReadable } from '../routing/pick-replica.js'
import type { Bookmark } from '../session/bookmark.js'

const ROUND_MS = 1_000

export class Spread {
  readonly #cluster: Cluster
  #round = 0
  #endsAt = Number.NEGATIVE_INFINITY
  #counts = new Map<Node, number>()
  #last = new Map<Node, number>()

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  /** Call it for each read. Returns the replica that the caller should move to, if any. */
  moveOf(bookmark: Bookmark, fence: Fence, now: number): Node | undefined {
    if (now >= this.#endsAt) {
      this.#round++
      this.#endsAt = now + ROUND_MS
      this.#last = this.#counts
      this.#counts = new Map()
    }
    const { replica, round } = bookmark
    bookmark.round = this.#round
    bookmark.firstRound ??= this.#round
    if (replica === undefined || round === undefined || round === this.#round) return undefined
    const to = round === bookmark.firstRound ? replica : this.#emptiest(replica, fence)
    add(this.#counts, to, 1)
    if (to === replica) return undefined
    add(this.#last, replica, -1)
    add(this.#last, to, 1)
    return to
  }

  #emptiest(own: Node, fence: Fence): Node {
    const cluster = this.#cluster
    const loadOf = (node: Node) => ((this.#last.get(node) ?? 0) + Number(node !== own)) / node.weight
    const isAsNear = (node: Node) => cluster.region === undefined || node.region === own.region
    return cluster.nodes
      .filter(node => isReadable(node, undefined) && !node.balanced && isAsNear(node))
      .filter(node => opens(fence, node) && !isOvertaken(fence, cluster, node))
      .reduce((best, node) => (loadOf(node) < loadOf(best) ? node : best), own)
  }
}

function add(counts: Map<Node, number>, node: Node, callers: number): void {
  counts.set(node, (counts.get(node) ?? 0) + callers)
}
