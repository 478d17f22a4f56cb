/**
 * Connections that stay out of the pool for a moment after use. Most are wanted again at once, and going through the
 * pool costs more than deciding where to read.
 */
import type { Clock, Timer } from '../../../core/support/clock.js'
import type { Connection } from '../driver/driver.js'
import type { PooledLease } from './lease.js'

/** A connection that has not been used for this long goes back to the pool. */
export const KEEP_MS = 100

export class RecentLeases {
  /** The connection used last is at the end, and is taken first. */
  readonly #leases: PooledLease[] = []
  readonly #clock: Clock
  readonly #returnToPool: (lease: PooledLease) => void
  #sweeper: Timer | undefined

  /** `returnToPool` gives a connection back to the pool. */
  constructor(clock: Clock, returnToPool: (lease: PooledLease) => void) {
    this.#clock = clock
    this.#returnToPool = returnToPool
  }

  get size(): number {
    return this.#leases.length
  }

  add(lease: PooledLease): void {
    lease.freeSince = this.#clock.now()
    this.#leases.push(lease)
    this.#sweeper ??= this.#clock.setTimer(() => this.#sweep(), KEEP_MS)
  }

  take(): PooledLease | undefined {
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
    for (const lease of this.#leases.splice(0)) this.#returnToPool(lease)
  }

  #sweep(): void {
    const before = this.#clock.now() - KEEP_MS
    // The connections unused for longest come first.
    const firstRecent = this.#leases.findIndex(lease => lease.freeSince > before)
    for (const lease of this.#leases.splice(0, firstRecent < 0 ? this.#leases.length : firstRecent)) this.#returnToPool(lease)
    this.#sweeper = this.#leases.length === 0 ? undefined : this.#clock.setTimer(() => this.#sweep(), KEEP_MS)
  }
}
