/** Lists the usable replicas that must not serve one kind of pool: see `node/node-view.ts`. */
import type { Node } from '../node/node.ts'
import { differenceForPool } from '../node/node-view.ts'

/** Each replica, with its difference in words for an operator. */
export type Differences = ReadonlyMap<Node, string>

export class DifferingReplicas {
  /** Called for each read that has to do without a replica. */
  onSkipped: ((node: Node, reason: string, isReadPool: boolean) => void) | undefined
  #hasReadPool = false
  #primary: Node | undefined
  /** Every read asks, so the answers are kept until a view or the primary changes. */
  readonly #known = new Map<boolean, Differences>()

  get hasReadPool(): boolean {
    return this.#hasReadPool
  }

  useReadPool(): void {
    this.#hasReadPool = true
    this.forget()
  }

  /** Call it when a view has changed. */
  forget(): void {
    this.#known.clear()
  }

  of(nodes: readonly Node[], primary: Node | undefined, isReadPool: boolean): Differences {
    if (primary !== this.#primary) this.forget()
    this.#primary = primary
    return this.#known.get(isReadPool) ?? this.#compare(nodes, isReadPool)
  }

  #compare(nodes: readonly Node[], isReadPool: boolean): Differences {
    const primary = this.#primary
    const differences = new Map<Node, string>()

    for (const node of nodes) {
      if (primary === undefined || node === primary) continue
      const reason = differenceForPool({ own: node.views, primary: primary.views, hasReadPool: this.#hasReadPool }, isReadPool)
      if (reason !== undefined) differences.set(node, reason)
    }

    this.#known.set(isReadPool, differences)
    return differences
  }
}
