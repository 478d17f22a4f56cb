/**
 * Chooses the replicas that this process names in its entry. Any choice is safe: a write waits for the whole bound if it
 * cannot see a named replica (`awaited-replicas.ts`).
 *
 * If one entry leaves a replica out, no reader admits that replica. So an entry names the replicas that *any* process reads from,
 * unless this process finds one dead or lagging. Only `readsFrom` is adopted. With `waitsFor`, two entries would keep a
 * dead replica's key alive for each other.
 *
 * A replica that this process has not seen costs each of its writes the bound. So it is adopted only if it has been in
 * sync. A new process that lacks a replica then slows only itself, and a new replica stays out until every process lists it.
 * Leaving it out is safe by rule 2 of `in-sync.ts`. A reader that has not seen this entry is covered by `WaitList.inherit`.
 */

import type { EntryBoard } from '../../core/engine/entry-board.ts'
import type { Node } from '../../core/node/node.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import { ALL_SERVERS, type Entry, keyOf, MAX_SERVERS, type OtherEntry, whoSkips } from './entry.ts'
import { type HealthContext, ReplicaHealth } from './replica-health.ts'

/** After this time the other processes have given up on a dead replica too, and this one has seen their entries. */
const AGREEMENT_MS = 3_000

export interface ChoiceContext extends HealthContext {
  readonly board: Pick<EntryBoard<Node>, 'serverOf'>
  readonly readsFromReplicas: boolean
}

export class ReplicaChoice {
  readonly health: ReplicaHealth
  readonly #boundMs: number
  readonly #context: ChoiceContext
  readonly #keys = new WeakMap<Node, { readonly incarnation: string; readonly key: string }>()
  /** The incarnation of each healthy replica as of its last {@link update}. */
  readonly #healthyAs = new WeakMap<Node, string | undefined>()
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
    if (balanced) return ALL_SERVERS
    if (incarnation === undefined) return ''

    const cached = this.#keys.get(node)
    if (cached?.incarnation === incarnation) return cached.key

    const key = keyOf(this.#context.board.serverOf?.(incarnation) ?? incarnation)
    this.#keys.set(node, { incarnation, key })
    return key
  }

  /** Call it whenever the node has responded, failed or left. Returns whether it has changed enough for another exchange. */
  update(node: Node): boolean {
    this.health.update(node)

    const incarnation = node.balanced ? ALL_SERVERS : node.incarnation
    const before = this.#healthyAs.get(node)
    const after = this.#isHealthy(node) ? incarnation : undefined
    this.#healthyAs.set(node, after)
    return after !== before
  }

  /** Call it after each exchange. `isFirst`: this process had no entry before it. */
  noteEntries(own: Entry, others: readonly OtherEntry[], isFirst: boolean): void {
    if (isFirst) this.#readBefore = others.flatMap(keysReadBy)

    const read = others.flatMap(keysReadBy).filter(key => this.#readBefore.includes(key) || own.waitsFor.includes(key))
    for (const key of new Set(read)) {
      if (!whoSkips(others, key)) this.#wasInSync.set(key, true)
    }
  }

  /** The entry that this process should publish, given those of the others. */
  entry(others: readonly OtherEntry[]): Entry {
    const { cluster, readsFromReplicas } = this.#context
    const known = this.#keysOf(cluster.nodes)
    const healthy = this.#keysOf(cluster.nodes.filter(node => this.#isHealthy(node)))
    const faulty = this.#keysOf(cluster.nodes.filter(node => this.#isFaulty(node)))

    const readHere = readsFromReplicas ? healthy : []
    const readElsewhere = others.flatMap(keysReadBy).filter(key => known.includes(key) || this.#wasInSync.peek(key))
    const adopted = readElsewhere.filter(key => healthy.includes(key) || !faulty.includes(key))

    // Sorted, so that all processes keep the same ones if there are too many.
    const waitsFor = [...new Set([...readHere, ...adopted])].sort().slice(0, MAX_SERVERS)
    return { boundMs: this.#boundMs, waitsFor, readsFrom: waitsFor.filter(key => readHere.includes(key)) }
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
    const problem = this.health.problem(node)
    if (problem === undefined) return false
    return problem.reason === 'lagging' || this.#context.clock.now() - problem.since < AGREEMENT_MS
  }

  #isHealthy(node: Node): boolean {
    return node.usable && (node.role === 'replica' || node.balanced) && this.health.problem(node) === undefined
  }
}

/** Empty for an entry that is not understood. Such an entry keeps every replica out, so waiting would help no reader. */
function keysReadBy({ readsFrom, waitsFor }: Entry): string[] {
  return readsFrom.filter(key => waitsFor.includes(key))
}
