/** The replicas that one write waits for. They are matched by key (`entry.ts`), since an address may move to another server. */
import type { Cluster } from '../../core/cluster/cluster.ts'
import { hasPosition, type Target } from '../../core/cluster/target.ts'
import type { Node } from '../../core/node/node.ts'
import type { Position } from '../../core/position/position.ts'
import type { ReplicaChoice } from './replica-choice.ts'
import type { RequiredWait } from './wait-list.ts'

export class AwaitedReplicas implements Target {
  readonly key: string
  readonly #wait: RequiredWait
  readonly #cluster: Cluster
  readonly #choice: ReplicaChoice

  constructor(wait: RequiredWait, cluster: Cluster, choice: ReplicaChoice) {
    this.key = `commit-wait ${wait.everyNode} ${wait.waitsFor}`
    this.#wait = wait
    this.#cluster = cluster
    this.#choice = choice
  }

  get isEmpty(): boolean {
    return this.#everyAwaited(node => node === this.#cluster.primary)
  }

  /** Whether polls can prove that every awaited replica has a commit. */
  get isObservable(): boolean {
    return this.#everyAwaited(canBePolled)
  }

  /** The names of the configured replicas that the write does not wait for. */
  get skipped(): string[] {
    return this.#replicaNames(node => !this.includes(node))
  }

  includes(node: Node): boolean {
    return this.#wait.everyNode === true || this.#wait.waitsFor.includes(this.#choice.keyOf(node))
  }

  reached(cluster: Cluster, timeline: string, offset: bigint): boolean {
    return this.#everyAwaited(node => hasPosition(node, cluster, timeline, offset))
  }

  /** The names of the replicas that have made the write wait for the whole bound. */
  lacking(position: Position | undefined): string[] {
    const lacks = (node: Node) =>
      position?.entries.some(({ lineage, offset }) => !hasPosition(node, this.#cluster, lineage, offset))
    return this.#replicaNames(node => this.includes(node) && (!canBePolled(node) || lacks(node) === true))
  }

  /** False if a key matches no server that this process knows, because nothing can be proven about that replica. */
  #everyAwaited(holds: (node: Node) => boolean): boolean {
    const { nodes } = this.#cluster

    if (this.#wait.everyNode && !nodes.every(holds)) return false
    return this.#wait.waitsFor.every(key => nodes.some(node => this.#choice.keyOf(node) === key && holds(node)))
  }

  #replicaNames(matches: (node: Node) => boolean): string[] {
    return this.#cluster.nodes.filter(node => node !== this.#cluster.primary && matches(node)).map(({ id }) => id)
  }
}

/** A poll of a balanced address reaches only one of its servers. */
function canBePolled({ usable, balanced }: Node): boolean {
  return usable && !balanced
}
