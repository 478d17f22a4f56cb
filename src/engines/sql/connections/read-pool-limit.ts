/**
 * Keeps the read pool from taking the primary's last connections.
 *
 * **The danger.** The read pool has the size of a replica's pool, for which nobody has planned on the primary. When the replica
 * fails, the read pools of all processes move there at once, and the write pools can no longer log in.
 *
 * **Why a fixed limit is not enough.** A transaction may wait for another request of the read pool, so a smaller pool can deadlock
 * where the replica's pool does not.
 *
 * **The rule.** The read pool may always be as large as the write pool. It grows beyond that one connection at a time, and only
 * while the primary says that it has connections to spare. Other requests wait for their turn. One single statement may
 * always run, because the transactions may all be waiting for one.
 */

import { inBackground } from '../../../core/context/in-background.ts'
import { type Caller, FairQueue, type Leave } from '../../../core/fairness/fair-queue.ts'
import type { Share } from '../../../core/fairness/pool-shares.ts'
import type { Shares } from '../../../core/fairness/pool-turns.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { inThisContext } from './callers-context.ts'

/** This share of a limit is left to the write pools, also those of other processes, which grow at the same time. */
const RESERVED_SHARE = 0.25
/** About the time for a login, so that other processes see the new connection before the next one. Milliseconds. */
const GROW_EVERY_MS = 50
const RETRY_MS = 1_000
/** A queue that has stood still for this long may be a deadlock. Only this process's write pool then keeps its reserve. */
const STALL_MS = 10_000

/** One of the server's limits on connections. */
export interface ConnectionLimit {
  readonly max: number
  readonly used: number
}

export interface ReadPoolLimitContext {
  readonly clock: Clock
  writePoolSize(): number
  readPoolSize(): number
  /** The read pool's connections to the primary, busy or not. */
  openCount(): number
  /** See `PoolTurns.heldCount`. */
  heldCount(): number
  /** Asks the primary for the limits that apply to the write pool. */
  queryLimits(): Promise<readonly ConnectionLimit[]>
}

export class ReadPoolLimit implements Shares {
  readonly #context: ReadPoolLimitContext
  readonly #queue: FairQueue
  /** The size to which the primary has let the pool grow. */
  #granted = 0
  #isGrowing = false
  /** When a request last got its turn, or began the queue. */
  #advancedAt = 0

  constructor(context: ReadPoolLimitContext) {
    this.#context = context
    this.#queue = new FairQueue(context.clock)
  }

  get waitingCount(): number {
    return this.#queue.waitingCount
  }

  appliesTo(_share: Share | undefined): _share is Share {
    return true
  }

  /** At its own size the pool opens no more connections, so its own queue takes over. */
  isFull(share: Share): boolean {
    const allowed = Math.max(this.#context.writePoolSize(), this.#granted)
    const getsSpare = lineOf(share) === 'statements' && this.#queue.takenBy('statements') === 0
    return this.#queue.taken >= allowed && allowed < this.#context.readPoolSize() && !getsSpare
  }

  enter(share: Share): Leave {
    return this.#queue.enter(lineOf(share))
  }

  join(share: Share, _caller: Caller | undefined, onTurn: (leave: Leave) => void): (() => void) | undefined {
    const { clock, openCount } = this.#context
    // Connections that have been closed must be granted again.
    this.#granted = Math.min(this.#granted, Math.max(openCount(), this.#queue.taken))
    if (this.#queue.waitingCount === 0) this.#advancedAt = clock.now()

    // The pool calls the application's listeners, which may set their caller's tenant.
    const proceed = inThisContext((leave: Leave) => {
      this.#advancedAt = clock.now()
      onTurn(leave)
    })
    const withdraw = this.#queue.join(lineOf(share), () => !this.isFull(share), proceed)
    if (!this.#isGrowing) inBackground(this.#grow)
    return withdraw
  }

  readonly #grow = async (): Promise<void> => {
    this.#isGrowing = this.#queue.waitingCount > 0
    if (!this.#isGrowing) return

    const hasSpare = await this.#hasSpare()
    if (hasSpare) this.#granted = this.#queue.taken + 1
    this.#queue.move()
    this.#context.clock.setTimer(this.#grow, hasSpare ? GROW_EVERY_MS : RETRY_MS)
  }

  /** Without an answer the pool grows, because a failure of our own query must not hold the application's requests. */
  async #hasSpare(): Promise<boolean> {
    const { clock, queryLimits, writePoolSize, heldCount } = this.#context
    // The server counts a connection only after its login. One that finishes during the query counts twice, which is safe.
    const loggingIn = this.#queue.taken - heldCount()
    const limits = await queryLimits().catch(() => [])
    const reservedShare = clock.now() - this.#advancedAt < STALL_MS ? RESERVED_SHARE : 0
    return limits.every(({ max, used }) => max - used - loggingIn > Math.max(writePoolSize(), max * reservedShare))
  }
}

function lineOf(share: Share): 'statements' | 'clients' {
  return typeof share === 'object' && share.isForOneStatement ? 'statements' : 'clients'
}
