/**
 * Divides the primary's pool when `db.pool` replaces both the write pool and the read pool of an ORM. Pools that keep their
 * routing need no division, because each has connections of its own (`engines/sql/connections/separate-pools.ts`).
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
 * the read pool's plain reads need no share, because they take no row lock.
 *
 * With `deferBegin`, the write pool's transactions can fill a replica's pool too. Only then does a replica get a spare connection.
 */
import type { Node } from '../node/node.ts'
import type { Clock } from '../time/clock.ts'
import { type Caller, FairQueue, type Leave } from './fair-queue.ts'

/** The part of a divided pool for which a connection counts. */
export type Part = 'write' | 'read'

/** The application's pool from which a client would have come. */
export type Share = Part | SeparatePool

/** A pool that has its own connections to the primary, with its own login and setup. */
export interface SeparatePool {
  /** Set for the read pool. On a replica, it uses that server's ordinary connections. */
  readonly isReadOnly: boolean
  /** For the read pool: the connection is released as soon as one statement has been answered. */
  readonly isForOneStatement?: boolean
  /** The driver's options. It returns the same object until they change. Default: those of the first replica. */
  options?(): object
  /** For the read pool: the replica that an ORM has chosen among several. All choices share the connections of {@link READ_POOL}. */
  chosenReplica?(): Node | undefined
}

export const READ_POOL: SeparatePool = Object.freeze({ isReadOnly: true })

export function isReadPool(share: Share | undefined): share is SeparatePool {
  return typeof share === 'object' && share.isReadOnly
}

export class PoolShares {
  /** The configured size of the pool. */
  max: number
  readonly #node: Pick<Node, 'role'>
  readonly #write: FairQueue
  readonly #read: FairQueue
  #isClosed = false

  constructor(clock: Clock, node: Pick<Node, 'role'>, max: number) {
    this.max = max
    this.#node = node
    this.#write = new FairQueue(clock)
    this.#read = new FairQueue(clock)
  }

  /** How many connections the pool may open beyond {@link max}. */
  get spareCount(): number {
    return this.#node.role !== 'replica' || this.isFull('write') ? 1 : 0
  }

  get waitingCount(): number {
    return this.#write.waitingCount + this.#read.waitingCount
  }

  /** Whether a request must {@link join} before it takes a connection. */
  appliesTo(share: Share | undefined): share is Part {
    return share === 'write' || (share === 'read' && this.#node.role !== 'replica')
  }

  isFull(share: Share | undefined): boolean {
    return this.appliesTo(share) && !this.#isClosed && this.#queueOf(share).taken >= this.max
  }

  /** Takes a place at once. The share must not be {@link isFull}. */
  enter(share: Part): Leave {
    return this.#queueOf(share).enter(this)
  }

  /** See `FairQueue.join`. */
  join(share: Part, caller: Caller | undefined, onTurn: (leave: Leave) => void): (() => void) | undefined {
    const hasRoom = () => !this.isFull(share)
    return this.#queueOf(share).join(caller ?? this, hasRoom, onTurn)
  }

  /** Passes the waiting requests on to the closed pool, which fails them. */
  close(): void {
    this.#isClosed = true
    for (const queue of [this.#write, this.#read]) queue.move()
  }

  #queueOf(share: Part): FairQueue {
    return share === 'write' ? this.#write : this.#read
  }
}
