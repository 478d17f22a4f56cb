/**
 * A pool of checked connections to one server. It follows the options of mysql2's pool. That pool itself cannot serve:
 * it hands out a connection before its check, and its reset erases what the application and Tidemark have set up.
 */

import type { EventEmitter } from 'node:events'
import type { PoolOptions } from 'mysql2'
import type { ConnectDeadlines } from '../../../core/cluster/connect-deadlines.js'
import type { Withdraw } from '../../../core/fairness/pool-turns.js'
import type { Clock, Timer } from '../../../core/support/clock.js'
import { inBackground } from '../../../core/support/in-background.js'
import { settleWithin } from '../../../core/support/settle-within.js'
import { EarlyConnection } from '../../sql/early-connection.js'
import type { Driver } from '../driver/driver.js'
import { isFull, PoolError } from '../driver/driver-errors.js'
import { Wire } from '../driver/wire.js'
import type { Checked } from './check.js'
import { type LeaseHome, PooledLease } from './lease.js'

const CLOSE_MS = 30_000
const SWEEP_MS = 1_000
/** A full server needs a moment to notice that a connection has closed. */
const AGAIN_MS = 20

export interface ConnectionsContext extends Pick<LeaseHome, 'positionElsewhere'> {
  readonly driver: Driver
  readonly clock: Clock
  readonly options: PoolOptions
  /** Gets `acquire` and `release`, as mysql2's pool emits them. `undefined`: the pool is for Tidemark's own use. */
  readonly events: EventEmitter | undefined
  /** For a new connection and its check. */
  readonly deadlines: ConnectDeadlines
  /** How long a reset may take, or the wait for room on a full server. */
  readonly connectTimeoutMs: number
  /** How long a request may wait for a connection. */
  waitMs(): number
  /** The server is full. Closes other connections to it, and returns whether there were any. */
  makeRoom(): boolean
  /** `hold`: see `EarlyConnection`. */
  check(wire: Wire, hold?: Promise<void>): Promise<Checked>
  /** Whether the connection still leads to the server's present life and role. */
  isCurrent(checked: Checked): boolean
}

type Waiter = (error: unknown, lease: PooledLease | undefined) => void

export class Connections implements LeaseHome {
  readonly limit: number
  readonly positionElsewhere: LeaseHome['positionElsewhere']
  onGivenBack = () => {}
  readonly #context: ConnectionsContext
  readonly #wires = new Set<Wire>()
  readonly #leases = new Set<PooledLease>()
  /** The one that was used last is at the end. */
  #idle: PooledLease[] = []
  readonly #waiters = new Set<Waiter>()
  /** Connections that will be free soon: they are being opened or reset. */
  readonly #coming = new Set<Wire>()
  readonly #early = new EarlyConnection()
  #sweep: Timer | undefined
  #closed: Promise<void> | undefined

  constructor(context: ConnectionsContext) {
    this.#context = context
    this.positionElsewhere = context.positionElsewhere
    this.limit = Number(context.options.connectionLimit ?? 10) || Number.POSITIVE_INFINITY
  }

  get totalCount(): number {
    return this.#wires.size
  }

  get idleCount(): number {
    return this.#idle.length
  }

  get waitingCount(): number {
    return this.#waiters.size
  }

  /** The requests that must wait for a release. */
  get queued(): number {
    return Math.max(0, this.#waiters.size - this.#coming.size)
  }

  /** Whether one more request would get a connection without waiting for a release. */
  get hasFree(): boolean {
    return this.freeCount > 0
  }

  get freeCount(): number {
    return this.#idle.length + this.#coming.size + this.limit - this.#wires.size - this.#waiters.size
  }

  /** Opens a connection for the first request of a waking process, if the pool has none. */
  openEarly(polled: Promise<void>): void {
    const hold = this.#wires.size === 0 && this.#closed === undefined ? this.#early.holdUntil(polled) : undefined
    if (hold !== undefined) void this.#openOne(hold)
  }

  take(): PooledLease | undefined {
    this.#early.noteRequest()
    for (let lease = this.#idle.pop(); lease !== undefined; lease = this.#idle.pop()) {
      if (lease.wire.isBroken || !this.#context.isCurrent(lease.checked)) this.#end(lease)
      else if (lease.hasState) this.#clean(lease)
      else {
        this.#context.events?.emit('acquire', lease.connection)
        return lease
      }
    }
    return undefined
  }

  /** Calls back once, with a connection or with an error, unless the request is withdrawn. */
  acquire(callback: Waiter): Withdraw | undefined {
    const lease = this.take()
    if (lease !== undefined) return void callback(undefined, lease)
    if (this.#closed !== undefined) return void callback(new Error('Pool is closed.'), undefined)
    const withdraw = () => {
      timer.cancel()
      this.#waiters.delete(waiter)
    }
    const waiter: Waiter = (error, given) => {
      // A listener of `acquire` may have aborted the request.
      if (!this.#waiters.has(waiter)) return given?.release()
      withdraw()
      callback(error, given)
    }
    const timer = this.#context.clock.setTimer(() => waiter(timedOut(), undefined), this.#context.waitMs(), { keepAlive: true })
    this.#waiters.add(waiter)
    this.#open()
    return withdraw
  }

  giveBack(lease: PooledLease, discard: boolean): void {
    this.#context.events?.emit('release', lease.connection)
    if (this.#context.options.resetOnRelease) lease.leavesState()
    if (discard || lease.wire.isBroken || lease.isOutdated || this.#closed !== undefined) this.#end(lease, discard)
    else if (lease.isClean) this.#offer(lease)
    else this.#clean(lease)
    this.onGivenBack()
  }

  /** Resets each connection before its next lease. */
  resetAll(): void {
    for (const lease of this.#leases) lease.leavesState()
    for (const lease of this.#idle.splice(0)) this.#clean(lease)
  }

  /** Closes the free connections. The others are closed at their release. */
  endAll(): void {
    for (const lease of this.#leases) if (!this.#idle.includes(lease)) lease.wire.isBroken = true
    for (const lease of this.#idle.splice(0)) this.#end(lease)
  }

  /** Running statements have `withinMs` to end. */
  close(withinMs = CLOSE_MS): Promise<void> {
    this.#closed ??= this.#shutDown(withinMs)
    return this.#closed
  }

  async #shutDown(withinMs: number): Promise<void> {
    this.#sweep?.cancel()
    for (const waiter of this.#waiters) waiter(new Error('Pool is closed.'), undefined)
    for (const lease of this.#idle.splice(0)) this.#end(lease)
    const wires = [...this.#wires]
    for (const wire of this.#coming) wire.cut()
    await settleWithin(this.#context.clock, withinMs, () => Promise.all(wires.map(wire => wire.closed)))
    for (const wire of wires) wire.cut()
  }

  /** Opens as many connections as the waiting requests need, within the limit. */
  #open(): void {
    while (this.#coming.size < this.#waiters.size && this.#wires.size < this.limit) inBackground(() => void this.#openOne())
  }

  async #openOne(hold?: Promise<void>): Promise<void> {
    const { driver, options, check, clock, connectTimeoutMs, makeRoom } = this.#context
    let wire: Wire
    try {
      wire = new Wire(driver, options)
    } catch (error) {
      return [...this.#waiters].at(-1)?.(error, undefined)
    }
    this.#wires.add(wire)
    try {
      const checked = await this.#comes(wire, true, () => wire.opened().then(() => check(wire, hold)))
      const lease = new PooledLease(wire, checked, this)
      this.#leases.add(lease)
      void wire.closed.then(() => this.#forget(lease))
      this.#offer(lease)
    } catch (error) {
      wire.cut()
      this.#wires.delete(wire)
      if (this.#waiters.size <= this.#coming.size) return
      const waiter = this.#waiters.values().next().value!
      const fail = () => {
        waiter(error, undefined)
        this.#open()
      }
      // Tidemark's own connections count towards the server's limits. So a request waits for a release, or for their end.
      const hasMadeRoom = isFull(error) && this.#leases.size + this.#coming.size === 0 && makeRoom()
      if (hasMadeRoom) clock.setTimer(() => this.#open(), AGAIN_MS)
      if (hasMadeRoom || (isFull(error) && this.#leases.size + this.#coming.size > 0)) clock.setTimer(fail, connectTimeoutMs)
      else fail()
    }
  }

  /** Counts the connection as coming until `work` settles. At the deadline it is cut, which ends `work`. */
  async #comes<T>(wire: Wire, isNew: boolean, work: () => Promise<T>): Promise<T> {
    const { clock, connectTimeoutMs, deadlines } = this.#context
    const late = () => wire.cut(Object.assign(new Error('connect ETIMEDOUT'), { code: 'ETIMEDOUT' }))
    const timer = isNew ? deadlines.forOpening(late) : clock.setTimer(late, connectTimeoutMs)
    this.#coming.add(wire)
    try {
      return await work()
    } finally {
      this.#coming.delete(wire)
      timer.cancel()
    }
  }

  #clean(lease: PooledLease): void {
    inBackground(() =>
      this.#comes(lease.wire, false, () => lease.clean()).then(
        isClean => (isClean ? this.#offer(lease) : this.#end(lease)),
        () => this.#end(lease, true),
      ),
    )
  }

  #offer(lease: PooledLease): void {
    const { clock } = this.#context
    lease.freeSince = clock.now()
    if (this.#closed !== undefined) this.#end(lease)
    else this.#idle.push(lease)
    for (const waiter of this.#waiters) {
      const free = this.take()
      if (free === undefined) break
      waiter(undefined, free)
    }
    if (this.#idle.length > 0) this.#sweep ??= clock.setTimer(() => this.#endUnused(), SWEEP_MS)
  }

  /** As in mysql2, the application's connections stay open unless `maxIdle` is below the limit. */
  #endUnused(): void {
    const { clock, options, events } = this.#context
    const { maxIdle = this.limit, idleTimeout = 60_000 } = options
    if (maxIdle >= this.limit && events !== undefined) return
    const isUnused = () => this.#idle.length > maxIdle || clock.now() - this.#idle[0]!.freeSince > idleTimeout
    while (this.#idle.length > 0 && isUnused()) this.#end(this.#idle.shift()!)
    this.#sweep = this.#idle.length > 0 ? clock.setTimer(() => this.#endUnused(), SWEEP_MS) : undefined
  }

  #end(lease: PooledLease, atOnce = false): void {
    if (atOnce) lease.wire.cut()
    else lease.wire.end()
    this.#forget(lease)
  }

  #forget(lease: PooledLease): void {
    this.#leases.delete(lease)
    this.#wires.delete(lease.wire)
    this.#idle = this.#idle.filter(each => each !== lease)
    this.#open()
  }
}

export function timedOut(): PoolError {
  return new PoolError('POOL_TIMEOUT', 'No connection became free in time. Raise connectionLimit or connectTimeoutMs.')
}
