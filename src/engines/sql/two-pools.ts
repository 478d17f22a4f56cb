/**
 * What `db.primary.pool` and `db.replica.pool` have in common. They stand for an application's write pool and read pool.
 * Each uses the ordinary connections of its own servers, and the read pool has separate ones to the primary
 * (`connections/separate-pools.ts`). `pool-options.ts` has their routing.
 *
 * Nothing here takes effect before one of them is used, so other programs keep their connections.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import { READ_POOL } from '../../core/fairness/pool-shares.ts'
import type { Node } from '../../core/node/node.ts'
import type { SqlNodeSpec } from './config/node-specs.ts'
import { withoutServerSuffix } from './connections/separate-pools.ts'
import type { PoolKind } from './dialect.ts'
import type { PoolSide } from './options/query-options.ts'
import { sideOfNode } from './options/side-of-node.ts'
import { OpenWork } from './send/open-work.ts'
import { refuseGivenPools } from './send/read-pool/refusals.ts'

export const KINDS: Readonly<Record<PoolSide, PoolKind>> = Object.freeze({
  primary: { side: 'primary', share: 'write' },
  replica: { side: 'replica', share: READ_POOL },
})

/** What the two pools need of an engine's node. */
export interface SharedNode {
  readonly node: Node
  readonly spec: SqlNodeSpec
  /** New connections get the user of another server's configuration, or with `undefined` their own again. */
  useLoginOf(spec: SqlNodeSpec | undefined): void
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
  #cluster: Cluster | undefined
  /** The first server that was configured for each side. It counts even after its removal, so that no pool gains rights. */
  #specs: Partial<Record<PoolSide, SqlNodeSpec>> = {}
  #closed: Promise<void> | undefined
  #onClosed = () => {}

  constructor(nodes: () => readonly SharedNode[], close: () => Promise<void>) {
    this.#nodes = nodes
    this.#close = close
  }

  /** Call it for each opening of the database. */
  follow(cluster: Cluster, specs: readonly SqlNodeSpec[]): void {
    this.#cluster = cluster
    this.#specs = {}
    for (const spec of specs) this.noteServer(spec)
    this.#used.clear()
    this.#closed = new Promise(resolve => (this.#onClosed = resolve))
    cluster.onChange(() => this.#used.size > 0 && this.#updateNodes())
  }

  /** The server whose login and options the read pool has on the primary. `undefined`: no replica was ever configured. */
  get readerSpec(): SqlNodeSpec | undefined {
    return this.#specs.replica
  }

  /** Whether the replicas are configured with another user than the primary. */
  get hasTwoUsers(): boolean {
    const { primary, replica } = this.#specs
    return (
      primary !== undefined && replica !== undefined && withoutServerSuffix(primary.user) !== withoutServerSuffix(replica.user)
    )
  }

  noteServer(spec: SqlNodeSpec): void {
    this.#specs[configuredSideOf(spec)] ??= spec
  }

  /** Call it before each statement or checkout. Throws `ConfigurationError` if the replica pool cannot have its own connections. */
  use(side: PoolSide): void {
    if (this.#used.has(side)) return

    if (side === 'replica') {
      refuseGivenPools(this.#nodes().map(({ spec }) => spec))
      this.#cluster?.differing.useReadPool()
    }
    this.#used.add(side)
    this.#updateNodes()
  }

  /** Throws `ConfigurationError` if the replica pool is in use, and would be refused with this server. */
  checkJoining(joining: SqlNodeSpec): void {
    if (this.#used.has('replica')) refuseGivenPools([joining])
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

  /** After a promotion, open connections have the other pool's login and setup, which may even have made them read-only. */
  #updateNodes(): void {
    for (const target of this.#nodes()) {
      const earlier = this.#sides.get(target.node)
      const side = sideOfNode(target)
      if (side === earlier) continue

      this.#sides.set(target.node, side)
      const otherSide = side === configuredSideOf(target.spec) ? undefined : this.#specs[side]
      if (earlier === undefined && otherSide === undefined) continue

      target.useLoginOf(otherSide)
      target.replaceConnections()
    }
  }
}

function configuredSideOf({ definesCluster }: SqlNodeSpec): PoolSide {
  return definesCluster ? 'primary' : 'replica'
}
