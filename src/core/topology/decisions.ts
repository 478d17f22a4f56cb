/**
 * When this process has chosen a new primary, it stores the decision on that server, where other processes find it (see
 * `succession.ts`). No request waits for that. If the decision cannot be stored, other processes choose by what they
 * observe themselves.
 */

import type { Cluster, Decision } from '../cluster/cluster.ts'
import type { EngineNode } from '../engine/engine.ts'
import type { Node } from '../node/node.ts'
import type { Clock } from '../time/clock.ts'

/** How long to wait until a server has stored the decision that it is the primary. Then it is asked again. Milliseconds. */
const TIMEOUT_MS = 5_000
/** The pause before asking a server again that refused to store that it is the primary. Milliseconds. */
const REFUSED_MS = 10_000
/**
 * The shortest pause before a server that did not answer is asked again to store that it is the primary. Milliseconds.
 * After this pause, the next change in the cluster triggers the next attempt.
 */
const AGAIN_MS = 50

export class Decisions {
  readonly #cluster: Cluster
  readonly #nodes: ReadonlyMap<Node, Pick<EngineNode, 'decide'>>
  readonly #clock: Clock
  readonly #warn: (message: string) => void
  /** Nodes that have refused to store a decision on who is the primary. One warning is logged for each. */
  readonly #refusing = new Set<Node>()
  #isBusy = false
  #notBefore = Number.NEGATIVE_INFINITY

  constructor(
    cluster: Cluster,
    nodes: ReadonlyMap<Node, Pick<EngineNode, 'decide'>>,
    clock: Clock,
    warn: (message: string) => void,
  ) {
    this.#cluster = cluster
    this.#nodes = nodes
    this.#clock = clock
    this.#warn = warn
  }

  /**
   * Whether a decision on who is the primary still has to be stored. The decision does not count if the server has
   * refused to store one before.
   */
  get isPending(): boolean {
    const { decision } = this.#cluster
    return decision !== undefined && !this.#refusing.has(decision.node)
  }

  start(): void {
    this.#update()
    this.#cluster.onChange(() => this.#update())
  }

  #update(): void {
    const { decision } = this.#cluster
    if (decision !== undefined && !this.#isBusy && this.#clock.now() >= this.#notBefore) void this.#store(decision)
  }

  async #store(decision: Decision): Promise<void> {
    this.#isBusy = true
    const isStored = await this.#sendDecision(decision).catch(() => undefined)
    this.#isBusy = false
    if (isStored !== true) this.#notBefore = this.#clock.now() + (isStored === undefined ? AGAIN_MS : REFUSED_MS)
    if (isStored !== undefined) this.#cluster.leftDecision(decision, isStored)
  }

  /**
   * Asks a server to store the decision that it is the primary. Resolves to whether it has done so. Rejects when it
   * does not answer.
   */
  async #sendDecision({ node, ...decision }: Decision): Promise<boolean> {
    const isStored = await this.#nodes.get(node)?.decide?.(decision, TIMEOUT_MS)
    if (isStored === false && !this.#refusing.has(node)) {
      this.#refusing.add(node)
      this.#warn(
        `${node.id} could not store the decision that it is the primary, so processes that start later may choose another server. Run npx --no tidemark use-primary to see the server's reason, or configure an authority.`,
      )
    }
    // An engine without `decide` stores no decisions on who is the primary.
    return isStored ?? false
  }
}
