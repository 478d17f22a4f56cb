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
 *
 * **A further pool on the primary,** that of a reader with `replication`, cannot join either share. The writer's transactions may wait
 * for its statements, and its own transactions may wait for the read pool. One more spare would not do, because those transactions would
 * take it. So it adds its own size to the primary's pool, and the first two shares together stay within the connections that they had.
 */
import type { Node } from '../node/node.js'
import type { Clock } from '../support/clock.js'
import { type Caller, FairQueue, type Leave } from './fair-queue.js'

/** The ORM's pool from which a client would have come. */
export type Share = 'write' | 'read' | SeparateShare

/** An engine's lease of a connection. */
export interface Releasable {
  release(discard?: boolean): void
}

/** A pool of an ORM's second instance, which had its own connections to the primary, with its own settings. */
export interface SeparateShare {
  /** The pool's size. `undefined`: its connections count for the share `read`. */
  readonly max: number | undefined
  /** Whether the pool must be read-only, and no setting of the connection can enforce that. */
  readonly refusesWrites: boolean
  /** Whether a connection needs {@link prepare} before this pool may use it. */
  readonly mustPrepare: boolean
  /** Its effects end with the lease. After a rejection, the connection must be closed. */
  prepare(lease: Releasable): Promise<void>
}

export class PoolShares {
  /** The configured size of the pool. */
  max: number
  readonly #node: Pick<Node, 'role'>
  readonly #clock: Clock
  readonly #write: FairQueue
  readonly #read: FairQueue
  /** Has an entry for each further pool that has been used. */
  readonly #separate = new Map<SeparateShare, FairQueue>()
  #isClosed = false

  constructor(clock: Clock, node: Pick<Node, 'role'>, max: number) {
    this.max = max
    this.#node = node
    this.#clock = clock
    this.#write = new FairQueue(clock)
    this.#read = new FairQueue(clock)
  }

  /** How many connections the pool may open beyond {@link max}. */
  get spareCount(): number {
    if (this.#node.role === 'replica') return this.isFull('write') ? 1 : 0

    let count = 1
    for (const { max = 0 } of this.#separate.keys()) count += max
    return count
  }

  get waitingCount(): number {
    let count = this.#write.waitingCount + this.#read.waitingCount
    for (const queue of this.#separate.values()) count += queue.waitingCount
    return count
  }

  /** Whether a request must {@link join} before it takes a connection. */
  appliesTo(share: Share | undefined): share is Share {
    return share === 'write' || (share !== undefined && this.#node.role !== 'replica')
  }

  isFull(share: Share | undefined): boolean {
    if (!this.appliesTo(share) || this.#isClosed) return false

    const { taken } = this.#queueOf(share)
    if (typeof share === 'object' && share.max !== undefined) return taken >= share.max
    return taken >= this.max || (this.#separate.size > 0 && this.#write.taken + this.#read.taken > this.max)
  }

  /** Takes a place at once. The share must not be {@link isFull}. */
  enter(share: Share): Leave {
    return this.#wakingOthers(this.#queueOf(share).enter(this))
  }

  /** See `FairQueue.join`. */
  join(share: Share, caller: Caller | undefined, onTurn: (leave: Leave) => void): (() => void) | undefined {
    const hasRoom = () => !this.isFull(share)
    return this.#queueOf(share).join(caller ?? this, hasRoom, leave => onTurn(this.#wakingOthers(leave)))
  }

  /** Passes the waiting requests on to the closed pool, which fails them. */
  close(): void {
    this.#isClosed = true
    for (const queue of [this.#write, this.#read, ...this.#separate.values()]) queue.move()
  }

  #queueOf(share: Share): FairQueue {
    if (share === 'write') return this.#write
    if (share === 'read' || share.max === undefined) return this.#read

    const queue = this.#separate.get(share) ?? new FairQueue(this.#clock)
    this.#separate.set(share, queue)
    return queue
  }

  /** Under the common limit, a place that one of the first two shares leaves may be for the other. */
  #wakingOthers(leave: Leave): Leave {
    return () => {
      leave()
      if (this.#separate.size === 0) return
      this.#read.move()
      this.#write.move()
    }
  }
}
