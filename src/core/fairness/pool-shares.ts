/**
 * Divides the primary's pool when it replaces both the write pool and the read pool of an ORM.
 *
 * **The deadlock.** A request opens a transaction, and reads beside it. With two pools that is safe. But Tidemark often sends
 * the read to the primary, where `max` such transactions hold every connection, and each waits for its read.
 *
 * **Why a larger pool is not enough.** Further transactions would take the added connections.
 *
 * **What is sound.** The primary gets one connection more than `max`, and the clients of each of the ORM's pools hold at most
 * `max` of them, as they did before. So the clients of one pool always leave a connection for those of the other. A routed
 * statement needs no share, because it releases its connection without waiting for the application.
 *
 * With `deferBegin`, the write pool's transactions can fill a replica's pool too. Only then does a replica get a spare connection.
 */
import type { Node } from '../node/node.js'
import type { Clock } from '../support/clock.js'
import { type Caller, FairQueue, type Leave } from './fair-queue.js'

/** The ORM's pool from which a client would have come. */
export type Share = 'write' | 'read'

export class PoolShares {
  /** The configured size of the pool. */
  max: number
  readonly #node: Pick<Node, 'role'>
  readonly #queues: Record<Share, FairQueue>
  #isClosed = false

  constructor(clock: Clock, node: Pick<Node, 'role'>, max: number) {
    this.max = max
    this.#node = node
    this.#queues = { write: new FairQueue(clock), read: new FairQueue(clock) }
  }

  /** How many connections the pool may open beyond {@link max}. */
  get spareCount(): number {
    return this.#node.role !== 'replica' || this.isFull('write') ? 1 : 0
  }

  get waitingCount(): number {
    return this.#queues.write.waitingCount + this.#queues.read.waitingCount
  }

  /** Whether a request must {@link join} before it takes a connection. */
  appliesTo(share: Share | undefined): share is Share {
    return share === 'write' || (share === 'read' && this.#node.role !== 'replica')
  }

  isFull(share: Share | undefined): boolean {
    return this.appliesTo(share) && !this.#isClosed && this.#queues[share].taken >= this.max
  }

  /** See `FairQueue.join`. */
  join(share: Share, caller: Caller | undefined, onTurn: (leave: Leave) => void): (() => void) | undefined {
    return this.#queues[share].join(caller ?? this, () => !this.isFull(share), onTurn)
  }

  /** Passes the waiting requests on to the closed pool, which fails them. */
  close(): void {
    this.#isClosed = true
    for (const queue of Object.values(this.#queues)) queue.move()
  }
}
