/**
 * The connections of one of Tidemark's own pools that were released a moment ago. Most are needed again at once, and each trip
 * through the driver's pool costs a timer, two events and a new lease.
 *
 * **The pool alone applies its options:** `idleTimeoutMillis`, `min`, `allowExitOnIdle`, `maxLifetimeSeconds` and `maxUses`. So a
 * connection that rests goes back to it, which also shows a tracer's gauges that the connection is idle. If an option could fall
 * due earlier, or while the connection is in constant use, the connection does not stay here at all.
 *
 * The pool counts these connections as in use. So no request may wait in the pool while this list has a connection.
 */
import type pg from 'pg'
import type { Clock, Timer } from '../../../../core/time/clock.ts'
import { type Connection, isQueryable } from '../../driver/driver.ts'
import type { PooledLease } from './lease.ts'
import type { ReuseRules } from './reuse-rules.ts'

/** How often the list is swept. A connection that has rested this long by then goes back to the pool. */
const KEEP_MS = 100
const NEVER = Number.POSITIVE_INFINITY

type ReturnToPool = (lease: PooledLease, discard: boolean) => void

export class IdleLeases {
  /** The connection used last is at the end, and is taken first, as in the pool. */
  readonly #leases: PooledLease[] = []
  readonly #pool: pg.Pool
  readonly #reuse: ReuseRules
  readonly #clock: Clock
  readonly #returnToPool: ReturnToPool
  #sweeper: Timer | undefined

  constructor(pool: pg.Pool, reuse: ReuseRules, clock: Clock, returnToPool: ReturnToPool) {
    this.#pool = pool
    this.#reuse = reuse
    this.#clock = clock
    this.#returnToPool = returnToPool
  }

  get size(): number {
    return this.#leases.length
  }

  has(lease: PooledLease): boolean {
    return this.#leases.includes(lease)
  }

  /** Returns false if the connection must go back to the pool instead. */
  add(lease: PooledLease): boolean {
    const { tag, connection } = lease
    const isFit = !tag.broken && tag.ending === undefined && isQueryable(connection) && !this.#reuse.needsReplacement(tag)
    if (!isFit || this.#pool.waitingCount > 0) return false

    const { maxUses = NEVER, maxLifetimeSeconds, idleTimeoutMillis } = this.#pool.options
    if (maxUses !== NEVER || maxLifetimeSeconds || (Number(idleTimeoutMillis) || NEVER) <= KEEP_MS) return false

    this.#leases.push(lease)
    this.#sweeper ??= this.#startSweeper()
    return true
  }

  /**
   * Returns the connection used last, if it can go to its next user as it is. Behind a balanced address, a search for
   * such a connection would find the same server each time, and the connections to the other servers would time out.
   */
  takeCurrent(): PooledLease | undefined {
    const last = this.#leases.at(-1)
    return last !== undefined && this.#reuse.isCurrent(last.tag) ? this.#leases.pop() : undefined
  }

  /** Returns the connection used last, which may first need a check, a reset or a replacement. */
  takeAny(): PooledLease | undefined {
    return this.#leases.pop()
  }

  /** Removes a connection from this list, if it is there. */
  remove(connection: Connection): PooledLease | undefined {
    const index = this.#leases.findIndex(lease => lease.connection === connection)
    return index < 0 ? undefined : this.#leases.splice(index, 1)[0]
  }

  /** Gives all connections back to the pool. */
  clear(): void {
    this.#sweeper?.cancel()
    this.#sweeper = undefined
    for (const lease of this.#leases.splice(0)) this.#giveBack(lease)
  }

  #startSweeper(): Timer {
    return this.#clock.setTimer(() => this.#sweep(), KEEP_MS)
  }

  #sweep(): void {
    // The oldest go first, so that the pool gets them in the order of their release.
    while (this.#leases.length > 0 && this.#idleMsOf(this.#leases[0]!) >= KEEP_MS) this.#giveBack(this.#leases.shift()!)

    this.#sweeper = this.#leases.length > 0 ? this.#startSweeper() : undefined
  }

  #idleMsOf({ tag, leasedAt }: PooledLease): number {
    return this.#clock.now() - (tag.idleSince ?? leasedAt)
  }

  /**
   * Shortens the pool's idle timeout by the time that the connection has already been idle. Vercel suspends a process
   * 100 ms after the idle timeout, so a later timer would never fire.
   *
   * Even an overdue connection is left for the pool to close. A discarded one would miss `allowExitOnIdle`, and its socket would
   * keep the process alive until the server closes it, which a frozen server never does.
   */
  #giveBack(lease: PooledLease): void {
    const { options } = this.#pool
    const { idleTimeoutMillis } = options

    // The pool reads this option when it starts the connection's idle timer, in `release`.
    if (idleTimeoutMillis) options.idleTimeoutMillis = Math.max(1, Math.round(idleTimeoutMillis - this.#idleMsOf(lease)))
    try {
      this.#returnToPool(lease, lease.tag.broken)
    } finally {
      options.idleTimeoutMillis = idleTimeoutMillis
    }
  }
}
