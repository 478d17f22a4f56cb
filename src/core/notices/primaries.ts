/** Logs for the operator when another server becomes the primary, and when Tidemark refuses to use a server. */
import type { Cluster } from '../cluster/cluster.ts'
import { isOnOlderTimeline } from '../failover/diverged-standby.ts'
import type { Node } from '../node/node.ts'

export class Primaries {
  readonly #cluster: Cluster
  readonly #warn: (message: string) => void
  #primary: Node | undefined
  #system: string | undefined
  readonly #formerSystems = new Set<string | undefined>()
  /** Disputes that were logged: several servers could be the primary. Cleared when a primary is known. */
  #disputes = new Set<string>()
  /**
   * The lines that have been logged about each node. If a node's problems alternate, each still gets only one line.
   * Cleared when the node has no problem any more.
   */
  readonly #logged = new Map<Node, Set<string>>()

  /** Problems that exist now get no line here, because `logProblems` has logged them. */
  constructor(cluster: Cluster, warn: (message: string) => void) {
    this.#cluster = cluster
    this.#warn = warn
    this.#primary = cluster.primary
    this.#system = cluster.system
    if (cluster.dispute !== undefined) this.#disputes.add(cluster.dispute)
    for (const node of cluster.nodes) this.#isNew(node)
  }

  /** Logs a new primary, a dispute, or a refused server. Call it when `node` has answered, or failed to. */
  update(node: Node): void {
    const { primary, isContested, nodes, dispute, system } = this.#cluster
    // A primary that refuses position queries names no system, and has a line of its own.
    if (system !== this.#system && primary !== undefined && primary.health.refusal === undefined) {
      this.#formerSystems.add(this.#system)
      if (this.#formerSystems.has(system))
        this.#warn(
          `the former system (${system}) is back, and is used from now on. It lacks the writes that ${this.#system} has accepted`,
        )
      else if (this.#system !== undefined)
        this.#warn(`${primary.id} leads to a new system (${system}, after ${this.#system}), which is used from now on`)
      this.#system = system
    }

    if (primary !== undefined && this.#disputes.size > 0) this.#disputes.clear()
    // While the servers are still being asked, there is nothing to tell yet.
    if (dispute !== undefined && !isContested && !this.#disputes.has(dispute)) {
      this.#disputes.add(dispute)
      this.#warn(`no server is used as the primary: ${dispute}`)
    }

    if (primary !== undefined && primary !== this.#primary) {
      if (this.#primary !== undefined) this.#warn(`${primary.id} is the primary now, after ${this.#primary.id}`)
      this.#primary = primary
    }

    if (!nodes.includes(node)) this.#logged.delete(node)
    // Nor is there while the old primary is asked whether it has been replaced, or about a silent server.
    else if (!isContested && dispute === undefined && this.#isNew(node))
      this.#warn(`${node.id} ${refusalOf(node, this.#cluster)}`)
  }

  /** Whether there is a new line to log about this node. Remembers that line. */
  #isNew(node: Node): boolean {
    // A node that comes and goes is told of once.
    if (!node.health.reachable) return false
    const line = refusalOf(node, this.#cluster)
    if (line === undefined) {
      this.#logged.delete(node)
      return false
    }

    const logged = this.#logged.get(node) ?? new Set()
    if (logged.has(line)) return false
    this.#logged.set(node, logged.add(line))
    return true
  }
}

/**
 * Why Tidemark refuses to use a node: it takes writes and is not the primary, or it has not followed the primary after
 * a failover. `undefined` for all other nodes, and for nodes that do not answer.
 */
export function refusalOf(node: Node, { primary, timeline, numbering }: Cluster): string | undefined {
  if (!node.health.reachable || node.balanced) return undefined
  const isRefused =
    node.role === 'primary' ? node !== primary : isOnOlderTimeline(node, timeline) || numbering?.problemOf(node) !== undefined
  return isRefused ? node.problem?.reason : undefined
}
