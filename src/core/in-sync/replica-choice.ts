/** Chooses the replicas that this process names in its entry. Any choice is safe. */
import type { Node } from '../cluster/node.js'
import { ALL_SERVERS, type Entry, type EntryBoard, keyOf, MAX_SERVERS, type OtherEntry } from './entry.js'
import { type HealthContext, ReplicaHealth } from './replica-health.js'

/** By then the other processes have given up a dead replica too, and this one has seen their entries. */
const AGREED_MS = 3_000

export interface ChoiceContext extends HealthContext {
  readonly board: Pick<EntryBoard<Node>, 'serverOf'>
  readonly readsFromReplicas: boolean
}

export class ReplicaChoice {
  readonly health: ReplicaHealth
  readonly #boundMs: number
  readonly #context: ChoiceContext
  readonly #keys = new WeakMap<Node, { readonly incarnation: string; readonly key: string }>()
  /** The incarnation of each healthy replica, when it was last judged. */
  readonly #judged = new WeakMap<Node, string | undefined>()

  constructor(boundMs: number, context: ChoiceContext) {
    this.#boundMs = boundMs
    this.#context = context
    this.health = new ReplicaHealth(boundMs, context)
  }

  /** The key of the server that has last answered at this node. Empty if none has. */
  keyOf(node: Node): string {
    const { balanced, incarnation } = node
    if (balanced || incarnation === undefined) return balanced ? ALL_SERVERS : ''
    if (this.#keys.get(node)?.incarnation !== incarnation)
      this.#keys.set(node, { incarnation, key: keyOf(this.#context.board.serverOf?.(incarnation) ?? incarnation) })
    return this.#keys.get(node)!.key
  }

  /** Call it whenever the node has answered, failed or left. Returns whether it is time for another look. */
  judge(node: Node): boolean {
    this.health.judge(node)
    const before = this.#judged.get(node)
    this.#judged.set(node, this.#isHealthy(node) ? (node.balanced ? ALL_SERVERS : node.incarnation) : undefined)
    return this.#judged.get(node) !== before
  }

  /** A process that reads from no replica waits only for those that others read from. */
  entry(others: readonly OtherEntry[]): Entry {
    const { cluster, readsFromReplicas } = this.#context
    const keysOf = (nodes: readonly Node[]) => [...new Set(nodes.map(node => this.keyOf(node)))].sort()
    const healthy = cluster.nodes.filter(node => this.#isHealthy(node))
    const read = readsFromReplicas ? healthy : []
    const isKept = (node: Node) =>
      read.includes(node) || (healthy.includes(node) && this.#isInUse(node, others)) || this.isCutOff(node, others)
    const waitsFor = keysOf(cluster.nodes.filter(isKept)).slice(0, MAX_SERVERS)
    return { boundMs: this.#boundMs, waitsFor, readsFrom: keysOf(read).filter(key => waitsFor.includes(key)) }
  }

  /** Whether only this process cannot use the replica. It then pays the bound, and the others keep their replica. */
  isCutOff(node: Node, others: readonly OtherEntry[]): boolean {
    const trouble = this.health.troubleOf(node)
    return trouble?.reason === 'unusable' && this.#context.clock.now() - trouble.since >= AGREED_MS && this.#isInUse(node, others)
  }

  #isInUse(node: Node, others: readonly OtherEntry[]): boolean {
    return others.some(({ readsFrom }) => readsFrom.includes(this.keyOf(node)))
  }

  #isHealthy(node: Node): boolean {
    return node.usable && (node.role === 'replica' || node.balanced) && this.health.troubleOf(node) === undefined
  }
}
