/**
 * Divides the primary's pool when it replaces both the write pool and the read pool of an ORM.
 *
 * **The deadlock.** A request opens a transaction, and reads beside it. With two pools that is safe. But Tidemark often sends
 * the read to the primary, where `max` such transactions hold every connection, and each waits for its read.
 *
 * **Why a larger pool is not enough.** Further transactions would take the added connections.
 *
 * **What is sound.** The primary gets one connection more than `max`, and each of the ORM's pools holds at most `max` of them,
 * as it did before. So one pool always leaves a connection for the other.
 *
 * **Single statements count too.** They do not wait for the application, but they can wait for the lock of a transaction that does.
 * An UPDATE of a locked row would otherwise take the last connection from the read for which the lock's owner is waiting. Only
 * the read pool's plain reads need no share, because they take no row lock. The router's slots limit those.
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

  /** Takes a place at once. The share must not be {@link isFull}. */
  enter(share: Share): Leave {
    return this.#queues[share].enter(this)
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
