/** How an adapter tells the engines about an ORM's read pool. `core/fairness/pool-shares.ts` explains why they must know. */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { FairQueue, HasRoom } from '../../../core/fairness/fair-queue.ts'
import type { Share } from '../../../core/fairness/pool-shares.ts'
import type { PoolSide } from '../options/query-options.ts'

/** A pool option: the database replaces both a write pool and a read pool. */
export const REPLACES_READ_POOL = Symbol('replaces a read pool')

/** An argument would not do, because an application's patch of `connect()` or `getConnection()` may drop it. */
let reading: { readonly pool: object; readonly share: Share | undefined } | undefined

/**
 * For a routed pool that stands in for several of an ORM's pools: what `checkOut` takes from it counts for the read pool.
 * `share` names the replica whose turn it is, if the ORM keeps its routing.
 */
export function checkOutToRead<T>(pool: object, checkOut: () => T, share?: Share): T {
  const outer = reading
  reading = { pool, share }
  try {
    return checkOut()
  } finally {
    reading = outer
  }
}

/** `own` is the share that the pool was created with. A checkout must call this before its first `await`. */
export function shareOf(pool: object, own: Share = 'write'): Share {
  if (pool !== reading?.pool) return own
  return reading.share ?? (own === 'write' ? 'read' : own)
}

/**
 * Waits for a turn in a pool of size 1. While the primary does not answer, the callers of `db.replica.pool` all get theirs.
 * Otherwise one author who waits for the primary would keep everybody else from the replicas.
 */
export function whenTurnIsFree<T>(
  turns: FairQueue,
  { side, cluster }: { readonly side: PoolSide | undefined; readonly cluster: Cluster },
  wait: (hasRoom: HasRoom) => Promise<T>,
): Promise<T> {
  if (side !== 'replica') return wait(taken => taken === 0)

  const unsubscribe = cluster.onChange(() => turns.move())
  return wait(taken => taken === 0 || !cluster.writable).finally(unsubscribe)
}

interface Client {
  readonly inTransaction: boolean
  readonly isReleased: boolean
}

/**
 * The clients of a pool of size 1, whose callers run in order. A caller need not wait for a transaction from the ORM's other pool,
 * because that transaction may be waiting for the caller.
 */
export class OrderedClients {
  readonly #shares = new Map<Client, Share>()

  add(client: Client, share: Share): void {
    this.#shares.set(client, share)
  }

  mayOvertake(share: Share): boolean {
    for (const client of this.#shares.keys()) if (client.isReleased) this.#shares.delete(client)
    return [...this.#shares].some(([client, own]) => own !== share && client.inTransaction)
  }
}
