/**
 * An ORM with several replicas spreads its reads over them: the application picks a reader, or `replication` takes turns. The read
 * pool follows that choice outside a session, where one process's reads would otherwise all stay on one replica.
 */
import { READ_POOL } from '../../core/fairness/pool-shares.ts'
import type { PoolKind } from '../../engines/sql/dialect.ts'
import type { AttachedNode } from './contract/orm-engine.ts'

export class ReplicaChoices {
  readonly #kinds: readonly PoolKind[]
  /** Begins at random, for an ORM that chooses only once. */
  #turn: number

  /** `addresses`: those of one instance's replicas. */
  constructor(addresses: readonly string[], nodes: () => readonly AttachedNode[]) {
    this.#kinds = addresses.map(address => {
      const chosenReplica = () => nodes().find(({ spec }) => spec.address === address)?.node
      return { side: 'replica', share: { ...READ_POOL, chosenReplica } }
    })
    this.#turn = Math.floor(Math.random() * addresses.length)
  }

  /** The read pool, for the replica whose turn it is. */
  next(): PoolKind {
    this.#turn = (this.#turn + 1) % this.#kinds.length
    return this.#kinds[this.#turn]!
  }
}
