/**
 * Chooses the replicas that this process names in its entry. Any choice is safe: a write waits for the whole bound if it
 * cannot see a named replica (`awaited-replicas.ts`).
 *
 * If one entry leaves a replica out, no reader admits that replica. So an entry names the replicas that *any* process reads from,
 * unless this process finds one dead or lagging. Only `readsFrom` is taken over, never `waitsFor`: two entries would keep a
 * dead replica's key alive for each other.
 *
 * A replica that this process has not seen costs each of its writes the bound. So it is taken over only if it has been in
 * sync. A new process that lacks a replica then pays alone, and a new replica stays out until every process lists it.
 * Leaving it out is safe by rule 2 of `in-sync.ts`. A reader that has not seen this entry is covered by `WaitList.inherit`.
 */
import type { Node } from '../node/node.js'
import { RecentMap } from '../support/recent-map.js'
import { ALL_SERVERS, type Entry, type EntryBoard, keyOf, MAX_SERVERS, type OtherEntry, whoSkips } from './entry.js'
import { type HealthContext, ReplicaHealth } from './replica-health.js'

/** After this time the other processes have given up a dead replica too, and this one has seen their entries. */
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
  /** Keys that have been in sync. They are kept, because each new process's first entry leaves a key out for a moment. */
  readonly #wasInSync = new RecentMap<string, true>(4 * MAX_SERVERS)
  /** The keys that others read from when this process's entry appeared. That entry is not the reason if they are out of sync. */
  #readBefore: readonly string[] = []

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

  /** Call it whenever the node has answered, failed or left. Returns whether it is time for another exchange. */
  judge(node: Node): boolean {
    this.health.judge(node)
    const before = this.#judged.get(node)
    this.#judged.set(node, this.#isHealthy(node) ? (node.balanced ? ALL_SERVERS : node.incarnation) : undefined)
    return this.#judged.get(node) !== before
  }

  /** Call it after each exchange. `isFirst`: no entry of this process stood before it. */
  noteEntries(own: Entry, others: readonly OtherEntry[], isFirst: boolean): void {
    if (isFirst) this.#readBefore = others.flatMap(keysReadBy)
    const read = others.flatMap(keysReadBy).filter(key => this.#readBefore.includes(key) || own.waitsFor.includes(key))
    for (const key of new Set(read))
      if (!whoSkips(others, key, this.#context.cluster.nodes.length)) this.#wasInSync.set(key, true)
  }

  entry(others: readonly OtherEntry[]): Entry {
    const { cluster, readsFromReplicas } = this.#context
    const healthy = this.#keysOf(cluster.nodes.filter(node => this.#isHealthy(node)))
    const faulty = this.#keysOf(cluster.nodes.filter(node => this.#isFaulty(node)))
    const read = readsFromReplicas ? healthy : []
    const seen = this.#keysOf(cluster.nodes)
    const wanted = others.flatMap(keysReadBy).filter(key => seen.includes(key) || this.#wasInSync.peek(key))
    const taken = wanted.filter(key => healthy.includes(key) || !faulty.includes(key))
    // Sorted, so that all processes keep the same ones if there are too many.
    const waitsFor = [...new Set([...read, ...taken])].sort().slice(0, MAX_SERVERS)
    return { boundMs: this.#boundMs, waitsFor, readsFrom: waitsFor.filter(key => read.includes(key)) }
  }

  /** Whether only this process cannot use the replica. Its writes then wait for the bound, and the others keep the replica. */
  isCutOff(node: Node, others: readonly OtherEntry[]): boolean {
    return !node.usable && this.entry(others).waitsFor.includes(this.keyOf(node))
  }

  /** A process that reads from an `awaited` replica which this one does not list, or has not reached in its present incarnation. */
  readerOfUnknown(others: readonly OtherEntry[], awaited: readonly string[]): OtherEntry | undefined {
    const known = this.#keysOf(this.#context.cluster.nodes)
    return others.find(other => keysReadBy(other).some(key => awaited.includes(key) && !known.includes(key)))
  }

  #keysOf(nodes: readonly Node[]): string[] {
    return nodes.map(node => this.keyOf(node))
  }

  /** A lagging replica is faulty even while other processes read from it: a process that does not write cannot notice lag. */
  #isFaulty(node: Node): boolean {
    const trouble = this.health.troubleOf(node)
    return trouble !== undefined && (trouble.reason === 'lagging' || this.#context.clock.now() - trouble.since < AGREED_MS)
  }

  #isHealthy(node: Node): boolean {
    return node.usable && (node.role === 'replica' || node.balanced) && this.health.troubleOf(node) === undefined
  }
}

/** Empty for an entry that is not understood. Such an entry keeps every replica out, so waiting would help no reader. */
const keysReadBy = ({ readsFrom, waitsFor }: Entry) => readsFrom.filter(key => waitsFor.includes(key))
