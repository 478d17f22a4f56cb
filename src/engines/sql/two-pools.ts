/**
 * What `db.primary.pool` and `db.replica.pool` have in common. They stand for an application's write pool and read pool, but
 * have no connections of their own: like `db.pool`, they use those of each server. `pool-options.ts` has their routing.
 *
 * Nothing here takes effect before one of them is used, so other programs keep their pool's size and their connections.
 */

import type { Cluster } from '../../core/cluster/cluster.js'
import type { Node } from '../../core/node/node.js'
import type { PoolKind } from './dialect.js'
import type { SqlNodeSpec } from './node-specs.js'
import type { PoolSide } from './options/query-options.js'
import { sideOfNode } from './options/side-of-node.js'
import { OpenWork } from './send/open-work.js'
import { checkLogins, type Login } from './send/refusals.js'

export const KINDS: Readonly<Record<PoolSide, PoolKind>> = Object.freeze({
  primary: { side: 'primary', share: 'write' },
  replica: { side: 'replica', share: 'read' },
})

/** What the two pools need of an engine's node. */
export interface SharedNode {
  readonly node: Node
  readonly spec: Login & Pick<SqlNodeSpec, 'definesCluster'>
  /** From now on, each pool's clients leave a connection for the other's (`core/fairness/pool-shares.ts`). Idempotent. */
  divide(): void
  replaceConnections(): void
}

export class TwoPools {
  readonly work: Readonly<Record<PoolSide, OpenWork>> = { primary: new OpenWork(), replica: new OpenWork() }
  readonly #nodes: () => readonly SharedNode[]
  readonly #close: () => Promise<void>
  /** The pool whose listeners have set up each node's connections. */
  readonly #sides = new WeakMap<Node, PoolSide>()
  readonly #used = new Set<PoolSide>()
  readonly #ended = new Set<PoolSide>()
  #closed: Promise<void> | undefined
  #onClosed = () => {}

  constructor(nodes: () => readonly SharedNode[], close: () => Promise<void>) {
    this.#nodes = nodes
    this.#close = close
  }

  /** Call it for each opening of the database. */
  follow(cluster: Cluster): void {
    this.#used.clear()
    this.#closed = new Promise(resolve => (this.#onClosed = resolve))
    cluster.onChange(() => this.#used.size > 0 && this.#updateNodes())
  }

  /** Call it before each statement or checkout. Throws `ConfigurationError` if the replica pool would gain rights. */
  use(side: PoolSide): void {
    if (this.#used.has(side)) return

    if (side === 'replica') checkLogins(this.#nodes().map(({ spec }) => spec))
    this.#used.add(side)
    this.#updateNodes()
  }

  /** Throws `ConfigurationError` if the replica pool is in use, and would be refused with this server. */
  checkJoining(joining: Login): void {
    if (this.#used.has('replica')) checkLogins([...this.#nodes().map(({ spec }) => spec), joining])
  }

  /**
   * The database closes with the second pool. The first waits for its own work, which may still need the other pool. As in the
   * drivers, that wait has no time limit, but it ends when the database has closed.
   */
  async end(side: PoolSide): Promise<void> {
    this.#ended.add(side)
    await (this.#ended.size === 2 ? this.#close() : Promise.race([this.work[side].ended(), this.#closed]))
  }

  /** Call it when the database begins to close. */
  followClose(closed: Promise<void>): void {
    closed.then(this.#onClosed, this.#onClosed)
  }

  /** After a promotion, open connections have the other pool's setup, which may even have made them read-only. */
  #updateNodes(): void {
    for (const target of this.#nodes()) {
      const earlier = this.#sides.get(target.node)
      const side = sideOfNode(target)
      if (side === earlier) continue

      this.#sides.set(target.node, side)
      if (earlier === undefined) target.divide()
      else target.replaceConnections()
    }
  }
}
