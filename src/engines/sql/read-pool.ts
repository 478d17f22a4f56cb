/** How an adapter tells the engines about an ORM's read pool. `core/fairness/pool-shares.ts` explains why they must know. */
import type { Share } from '../../core/fairness/pool-shares.js'

/** A pool option: the database replaces both a write pool and a read pool. */
export const REPLACES_READ_POOL = Symbol('replaces a read pool')

/** A field of a routed pool rather than an argument, which would have to pass through the patches of tracers and applications. */
const SHARE = Symbol('the share of the next checkouts')

/** A checkout must call this before its first `await`. */
export function shareOf(pool: object): Share {
  return Reflect.get(pool, SHARE) ?? 'write'
}

export function markAsReadPool<Pool extends object>(pool: Pool): Pool {
  Reflect.set(pool, SHARE, 'read')
  return pool
}

/** For a pool that stands in for both of the ORM's pools. */
export function checkOutToRead<T>(pool: object, checkOut: () => T): T {
  markAsReadPool(pool)
  try {
    return checkOut()
  } finally {
    Reflect.set(pool, SHARE, undefined)
  }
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
