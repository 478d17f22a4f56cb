/**
 * The idle connections of one of Tidemark's own pools. They wait here rather than in the driver's pool, which hands one out only
 * through its queue, with a deadline, after a `process.nextTick` that an application's fake timers may hold back.
 *
 * The pool's options still hold. This list applies `idleTimeoutMillis`, `min` and `allowExitOnIdle` itself. Only the pool can apply
 * `maxLifetimeSeconds` and `maxUses`, so with the first a connection stays here just for a moment, and with the second not at all.
 *
 * The pool counts these connections as in use. So no request may wait in the pool while this list has a connection.
 */
import type pg from 'pg'
import type { Clock, Timer } from '../../../../core/support/clock.js'
import { MAX_TIMER_MS } from '../../../../core/support/kinds.js'
import { type Connection, holdProcess, isQueryable } from '../../driver/driver.js'
import type { PooledLease } from './lease.js'
import type { ReuseRules } from './reuse-rules.js'

/** After this idle time, a connection with a lifetime goes back to the pool, and `allowExitOnIdle` takes effect. */
const BRIEF_MS = 100
/** A connection with a lifetime goes back after this time even if it is in constant use. */
const MAX_HELD_MS = 1_000
const NEVER = Number.POSITIVE_INFINITY

type ReturnToPool = (lease: PooledLease, discard: boolean) => void

export class IdleLeases {
  /** The connection used last is at the end, and is taken first. */
  readonly #leases: PooledLease[] = []
  readonly #pool: pg.Pool
  readonly #reuse: ReuseRules
  readonly #clock: Clock
  readonly #returnToPool: ReturnToPool
  #sweeper: Timer | undefined
  #nextSweepAt = NEVER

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

  /** Returns false if the connection must go back to the pool instead. `wasLent`: the application has had the driver's client. */
  add(lease: PooledLease, wasLent: boolean): boolean {
    const { tag, connection, leasedAt } = lease
    const { idleSince = leasedAt } = tag
    const isFit = !tag.broken && tag.ending === undefined && isQueryable(connection) && !this.#reuse.needsReplacement(tag)
    if (!isFit || this.#pool.waitingCount > 0) return false

    const { maxUses = NEVER, maxLifetimeSeconds, allowExitOnIdle } = this.#pool.options
    const timeoutMs = this.#idleTimeoutMs
    if (maxUses !== NEVER || timeoutMs <= BRIEF_MS) return false
    if (maxLifetimeSeconds && (wasLent || idleSince - leasedAt > MAX_HELD_MS)) return false

    lease.sweepAt = idleSince + (maxLifetimeSeconds || allowExitOnIdle ? BRIEF_MS : timeoutMs)
    this.#leases.push(lease)
    if (lease.sweepAt < this.#nextSweepAt) this.#schedule(lease.sweepAt)
    return true
  }

  /** Returns a connection that can go to its next user as it is. */
  takeCurrent(): PooledLease | undefined {
    for (let index = this.#leases.length - 1; index >= 0; index--) {
      if (this.#reuse.isCurrent(this.#leases[index]!.tag)) return this.#takeAt(index)
    }
    return undefined
  }

  /** Returns a connection that may first need a check, a reset or a replacement. */
  takeAny(): PooledLease | undefined {
    return this.#takeAt(this.#leases.length - 1)
  }

  /** Removes a connection from this list, if it is there. */
  remove(connection: Connection): PooledLease | undefined {
    return this.#takeAt(this.#leases.findIndex(lease => lease.connection === connection))
  }

  /** Gives all connections back to the pool. */
  clear(): void {
    this.#schedule(NEVER)
    for (const lease of this.#leases.splice(0)) this.#giveBack(lease)
  }

  get #idleTimeoutMs(): number {
    return Number(this.#pool.options.idleTimeoutMillis) || NEVER
  }

  #takeAt(index: number): PooledLease | undefined {
    if (index < 0) return undefined

    const lease = index === this.#leases.length - 1 ? this.#leases.pop()! : this.#leases.splice(index, 1)[0]!
    if (this.#pool.options.allowExitOnIdle) holdProcess(lease.connection, true)
    return lease
  }

  #schedule(time: number): void {
    this.#sweeper?.cancel()
    this.#nextSweepAt = time
    if (time === NEVER) return

    const delayMs = Math.min(MAX_TIMER_MS, Math.max(1, Math.ceil(time - this.#clock.now())))
    this.#sweeper = this.#clock.setTimer(() => this.#sweep(), delayMs)
  }

  #sweep(): void {
    const now = this.#clock.now()
    const { maxLifetimeSeconds, allowExitOnIdle } = this.#pool.options

    for (const lease of this.#leases.filter(({ sweepAt }) => sweepAt < now)) {
      const { tag, connection, leasedAt } = lease
      if (maxLifetimeSeconds || this.#reuse.isExpired(tag)) {
        if (this.remove(connection) !== undefined) this.#giveBack(lease)
        continue
      }

      // The pool grows only while no connection is idle, so one that `min` has spared needs no timer until its next use.
      const expiresAt = (tag.idleSince ?? leasedAt) + this.#idleTimeoutMs
      lease.sweepAt = expiresAt < now ? NEVER : expiresAt
      if (allowExitOnIdle) holdProcess(connection, false)
    }

    this.#schedule(Math.min(...this.#leases.map(({ sweepAt }) => sweepAt)))
  }

  /**
   * Closes an expired connection. For another, the pool's idle timeout is shortened by the time that it has already been idle.
   * Vercel suspends a process 100 ms after the idle timeout, so a later timer would never fire.
   */
  #giveBack(lease: PooledLease): void {
    const { options } = this.#pool
    const { idleTimeoutMillis } = options
    const idleMs = this.#clock.now() - (lease.tag.idleSince ?? lease.leasedAt)
    const discard = lease.tag.broken || this.#reuse.isExpired(lease.tag)

    // The pool reads this option when it starts the connection's idle timer, in `release`.
    if (idleTimeoutMillis) options.idleTimeoutMillis = Math.max(1, Math.round(idleTimeoutMillis - idleMs))
    try {
      this.#returnToPool(lease, discard)
    } finally {
      options.idleTimeoutMillis = idleTimeoutMillis
    }
  }
}
