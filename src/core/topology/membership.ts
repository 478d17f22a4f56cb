/** Lets servers join and leave a database while everything runs. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Monitor } from '../cluster/monitor.ts'
import type { Engine, EngineNode, NodeSpec } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import { skippedNodeWarning } from '../notices/start-checks.ts'
import { describeValue } from '../support/describe-value.ts'
import { ConfigurationError } from '../support/errors.ts'

/** What the strategy requires of the set of servers. */
export interface MemberRules {
  /** See {@link Membership.acknowledgedBy}. */
  writeQuorumOf(nodeCount: number): number
  /**
   * Throws `ConfigurationError` if the strategy cannot work with these nodes. Each earlier write is on at least `acknowledged`
   * of them.
   */
  checkMembers(members: Pick<Cluster, 'nodes'>, acknowledged?: number): void
}

export interface MembershipContext<S extends NodeSpec, N extends EngineNode> extends MemberRules {
  readonly engine: Pick<Engine<S, N>, 'connect' | 'authority'>
  readonly cluster: Cluster
  readonly monitor: Monitor
  /** The engine's access to each node. */
  readonly byNode: Map<Node, N>
  readonly warn: (message: string) => void
}

export class Membership<S extends NodeSpec, N extends EngineNode> {
  /** The engine's access to each member, in the cluster's order. A change replaces the list, so a caller's loop may change members. */
  nodes: readonly N[]
  readonly #context: MembershipContext<S, N>

  constructor(context: MembershipContext<S, N>) {
    this.#context = context
    this.nodes = [...context.byNode.values()]
  }

  /** The minimum number of servers, including the primary, that have applied a write when it is acknowledged. */
  get acknowledgedBy(): number {
    const { cluster, writeQuorumOf } = this.#context
    return writeQuorumOf(cluster.nodes.length)
  }

  /** Finds a node by its name. Throws {@link ConfigurationError} when there is none. */
  find(name: string): Node {
    const { nodes } = this.#context.cluster
    const found = nodes.find(({ id }) => id === name)
    if (found === undefined)
      throw new ConfigurationError(
        `there is no server ${describeValue(name)}; the servers are ${nodes.map(({ id }) => id).join(', ')}`,
      )
    return found
  }

  async add(spec: S): Promise<void> {
    const { engine, cluster, monitor, byNode, checkMembers, warn } = this.#context
    if (cluster.nodes.some(({ id }) => id === spec.id))
      throw new ConfigurationError(`a server called "${spec.id}" already exists`)

    // Writes that are acknowledged already have this many copies, whatever the policy asks for with one node more.
    const acknowledged = this.acknowledgedBy
    const node = cluster.add(spec)
    try {
      checkMembers(cluster, acknowledged)
      const target = engine.connect(spec, cluster)
      byNode.set(node, target)
      this.nodes = [...this.nodes, target]
    } catch (error) {
      cluster.remove(node)
      throw error
    }

    await monitor.add(node)
    const { twinOf } = node
    if (twinOf !== undefined) {
      await this.remove(spec.id)
      throw new ConfigurationError(`${twinOf.id} and ${node.id} are two addresses of the same server; list it once`)
    }

    if (!node.usable) warn(skippedNodeWarning(node))
  }

  /**
   * Keeps one node for each server that the configuration lists under several addresses. In development, the replica's
   * URL often leads to the primary. Counted twice, one server would pass for a quorum. Call it at the start. Rejects
   * with {@link ConfigurationError} when too few nodes remain for a quorum.
   */
  async mergeTwins(): Promise<void> {
    const { cluster, checkMembers, warn } = this.#context
    const closing: Promise<void>[] = []
    for (const dropped of cluster.nodes.filter(({ twinOf }) => twinOf !== undefined)) {
      const kept = dropped.twinOf!
      warn(`${kept.id} and ${dropped.id} are two addresses of the same server: this process uses only ${kept.id}`)
      closing.push(this.#drop(dropped))
    }
    if (closing.length === 0) return
    await Promise.all(closing)
    checkMembers(cluster)
  }

  async remove(name: string): Promise<void> {
    const { engine, cluster, byNode, checkMembers, warn } = this.#context
    const node = this.find(name)
    if (node === cluster.primary && node.usable) {
      throw new ConfigurationError(`${name} is the primary; promote another server before you remove it`)
    }

    // An authority's choice may leave. Then there is no primary until the authority names another server.
    if (engine.authority === undefined && node === cluster.appointed) {
      throw new ConfigurationError(
        `${name} was chosen by usePrimary(); choose another server, or call usePrimary(undefined), before you remove it`,
      )
    }

    const rest = cluster.nodes.filter(each => each !== node)
    // One copy of each write may leave with the node.
    checkMembers({ nodes: rest }, Math.max(0, this.acknowledgedBy - 1))
    const { declaredPrimary } = byNode.get(node)!.spec
    await this.#drop(node)
    if (declaredPrimary)
      warn(`${name}, which was declared the primary, was removed; Tidemark still detects the roles of the other servers`)
  }

  async #drop(node: Node): Promise<void> {
    const { cluster, monitor, byNode } = this.#context
    // First, because the cluster's listeners read the list.
    this.nodes = this.nodes.filter(target => target !== byNode.get(node))
    cluster.remove(node)
    monitor.remove(node)
    await byNode.get(node)!.close()
    byNode.delete(node)
  }
}
