/**
 * A pool of checked connections to one server, which follows the options of mysql2's pool. Tidemark cannot use that pool,
 * because it hands out a connection before its check, and its reset erases what the application and Tidemark have set up.
 *
 * A connection is *pending* while it is being opened or reset, then *idle*, and then leased until its release. Requests
 * wait in a queue, and each connection that becomes free goes to the oldest one.
 */

import { AsyncResource } from 'node:async_hooks'
import type { EventEmitter } from 'node:events'
import type { PoolOptions } from 'mysql2'
import type { ConnectDeadlines } from '../../../../core/cluster/connect-deadlines.ts'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { Withdraw } from '../../../../core/fairness/pool-turns.ts'
import type { Clock, Timer } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { EarlyConnection } from '../../../sql/connections/early-connection.ts'
import { noteRelease } from '../../../sql/connections/repeated-set-up.ts'
import type { Driver } from '../../driver/driver.ts'
import { isFull, PoolError } from '../../driver/driver-errors.ts'
import { Wire } from '../../driver/wire.ts'
import type { Checked } from '../identify/check.ts'
import { AcquireListeners } from './acquire-listeners.ts'
import { type LeaseHome, PooledLease } from './lease.ts'

const CLOSE_GRACE_MS = 30_000
const SWEEP_MS = 1_000
/** A full server needs a moment to notice that a connection has closed. */
const RETRY_MS = 20

export interface ConnectionsContext extends Pick<LeaseHome, 'positionElsewhere'> {
  readonly driver: Driver
  readonly clock: Clock
  readonly options: PoolOptions
  /** Gets `acquire` and `release`, as mysql2's pool emits them. `undefined`: the pool is for Tidemark's own use. */
  readonly events: EventEmitter | undefined
  /** Limits the time to open and check a new connection. */
  readonly deadlines: ConnectDeadlines
  /** How long a reset may take, or the wait for room on a full server. */
  readonly connectTimeoutMs: number
  /** How long a request may wait for a connection. */
  waitMs(): number
  /** Called when the server has too many connections. Closes Tidemark's other ones, and returns whether there were any. */
  makeRoom(): boolean
  /** Called when a connection begins to open. */
  readonly onDial?: ((wire: Wire) => void) | undefined
  /** `hold`: see `EarlyConnection`. */
  check(wire: Wire, hold?: Promise<void>): Promise<Checked>
  /** Whether the connection still leads to the server's current incarnation and role. */
  isCurrent(checked: Checked): boolean
}

type Waiter = (error: unknown, lease: PooledLease | undefined) => void

export class Connections implements LeaseHome {
  /** Called when the server has too many connections. Requests rarely get that error, because they wait for an open one. */
  onFull: ((error: unknown) => void) | undefined
  readonly configuredLimit: number
  readonly positionElsewhere: LeaseHome['positionElsewhere']
  onGivenBack = (_lease: PooledLease) => {}
  /** How many connections the pool may open beyond its configured limit. */
  spareCount = () => 0
  readonly #listeners: AcquireListeners
  readonly #context: ConnectionsContext
  readonly #wires = new Set<Wire>()
  readonly #leases = new Set<PooledLease>()
  /** The most recently used connection is at the end. */
  #idle: PooledLease[] = []
  readonly #waiters = new Set<Waiter>()
  /** Connections that will be free soon, because they are being opened or reset. */
  readonly #pending = new Set<Wire>()
  /** See {@link endWhenIdle}. */
  #ending: WeakSet<Wire> | undefined
  readonly #early = new EarlyConnection()
  #sweep: Timer | undefined
  #closed: Promise<void> | undefined
  #closeBy: number | undefined

  constructor(context: ConnectionsContext) {
    this.#context = context
    this.#listeners = new AcquireListeners(context.events)
    this.positionElsewhere = context.positionElsewhere
    this.configuredLimit = Number(context.options.connectionLimit ?? 10) || Number.POSITIVE_INFINITY
  }

  get limit(): number {
    return this.configuredLimit + this.spareCount()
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

  /** The number of requests that must wait for a release. */
  get queued(): number {
    return Math.max(0, this.#waiters.size - this.#pending.size)
  }

  /** Whether one more request would get a connection without waiting for a release. */
  get hasFree(): boolean {
    return this.freeCount > 0
  }

  get freeCount(): number {
    return this.#idle.length + this.#pending.size + this.limit - this.#wires.size - this.#waiters.size
  }

  /** Opens a connection for the first request of a waking process, if the pool has none. */
  openEarly(polled: Promise<void>): void {
    const hold = this.#wires.size === 0 && this.#closed === undefined ? this.#early.holdUntil(polled) : undefined
    if (hold !== undefined) void this.#openOne(hold)
  }

  /** Returns an idle connection, if there is one. Closes or resets the unfit ones that it finds first. */
  take(): PooledLease | undefined {
    let lease = this.#takeIdle()
    while (lease !== undefined && !this.#emitAcquire(lease)) lease = this.#takeIdle()
    return lease
  }

  /** Returns false if it has closed the connection: see `acquire-listeners.ts`. */
  readonly #emitAcquire = (lease: PooledLease): boolean => {
    const isAccepted = this.#listeners.accept(lease.connection)
    if (!isAccepted) this.#end(lease)
    return isAccepted
  }

  /** For a lease that passes from one checkout to the next. */
  announceNextUser(connection: PooledLease['connection']): void {
    this.#context.events?.emit('release', connection)
    this.#listeners.accept(connection)
  }

  #takeIdle(): PooledLease | undefined {
    this.#early.noteRequest()

    for (let lease = this.#idle.pop(); lease !== undefined; lease = this.#idle.pop()) {
      if (lease.wire.isBroken || lease.isOutdated || !this.#context.isCurrent(lease.checked)) {
        this.#end(lease)
      } else if (lease.hasState) {
        this.#reset(lease)
      } else {
        return lease
      }
    }
    return undefined
  }

  /** Calls back once, with a connection or with an error, unless the request is withdrawn. */
  acquire(callback: Waiter): Withdraw | undefined {
    const lease = this.take()
    if (lease === undefined && this.#closed === undefined) return this.#enqueue(callback)

    if (lease === undefined) callback(poolClosed(), undefined)
    else callback(undefined, lease)
    return undefined
  }

  /** Makes a request wait until a connection is free, or until its timeout. */
  #enqueue(callback: Waiter): Withdraw {
    const withdraw = () => {
      timer.cancel()
      this.#waiters.delete(waiter)
    }
    // A listener may set its caller's tenant, but connections are opened and reset in no caller's context.
    const caller = new AsyncResource('tidemark:acquire')
    const waiter: Waiter = (error, lease) => {
      if (lease !== undefined && !caller.runInAsyncScope(this.#emitAcquire, undefined, lease)) return
      // A listener of the `acquire` event may have aborted the request.
      if (!this.#waiters.has(waiter)) return lease?.release()
      withdraw()
      callback(error, lease)
    }

    const timer = this.#context.clock.setTimer(() => waiter(timedOut(), undefined), this.#context.waitMs(), { keepAlive: true })
    this.#waiters.add(waiter)
    this.#openForWaiters()
    return withdraw
  }

  /** Takes a connection back from its user. `discard` closes it at once. */
  release(lease: PooledLease, discard: boolean): void {
    this.#context.events?.emit('release', lease.connection)
    noteRelease(lease.connection)
    if (this.#context.options.resetOnRelease) lease.leavesState()

    // During a shutdown, a reset would call the application's listeners, whose queries the pool refuses.
    const isUnwanted = this.#closeBy !== undefined && this.#waiters.size === 0 && !lease.isClean
    const mustEnd = discard || isUnwanted || lease.wire.isBroken || lease.isOutdated || this.#closed !== undefined
    if (mustEnd) this.#end(lease, discard)
    else if (lease.isClean) this.#makeAvailable(lease)
    else this.#reset(lease)

    this.onGivenBack(lease)
  }

  /** Resets each connection before its next lease. */
  resetAll(): void {
    for (const lease of this.#leases) lease.leavesState()
    for (const lease of this.#idle.splice(0)) this.#reset(lease)
  }

  /** Closes each open connection instead of reusing it. */
  replaceAll(): void {
    for (const lease of this.#leases) lease.isOutdated = true
  }

  /** Closes the idle connections now, and the others when they are released. */
  endAll(): void {
    for (const lease of this.#leases) {
      if (!this.#idle.includes(lease)) lease.wire.isBroken = true
    }
    for (const lease of this.#idle.splice(0)) this.#end(lease)
  }

  /** As {@link endAll}, but a leased connection stays usable until its release, and pending ones are closed too. */
  endWhenIdle(): void {
    this.#ending = new WeakSet(this.#wires)
    for (const lease of this.#idle.splice(0)) this.#end(lease)
  }

  /** The time limit of {@link close} starts now. */
  announceClose(): void {
    this.#closeBy = this.#context.clock.now() + CLOSE_GRACE_MS
  }

  /** Closes all connections. Running statements have `withinMs` to finish, and are then cut off. */
  close(withinMs = CLOSE_GRACE_MS): Promise<void> {
    this.#closed ??= this.#shutDown(
      this.#closeBy === undefined ? withinMs : Math.max(0, this.#closeBy - this.#context.clock.now()),
    )
    return this.#closed
  }

  async #shutDown(withinMs: number): Promise<void> {
    this.#sweep?.cancel()
    for (const waiter of this.#waiters) waiter(poolClosed(), undefined)
    for (const lease of this.#idle.splice(0)) this.#end(lease)

    const wires = [...this.#wires]
    for (const wire of this.#pending) wire.cut()
    await settleWithin(this.#context.clock, withinMs, () => Promise.all(wires.map(wire => wire.closed)))
    for (const wire of wires) wire.cut()
  }

  /** Opens as many connections as the waiting requests need, within the limit. */
  #openForWaiters(): void {
    while (this.#pending.size < this.#waiters.size && this.#wires.size < this.limit) inBackground(() => void this.#openOne())
  }

  /** Opens and checks a connection, which then goes to the oldest waiting request. */
  async #openOne(hold?: Promise<void>): Promise<void> {
    const { driver, options, check } = this.#context

    let wire: Wire
    try {
      wire = new Wire(driver, options)
    } catch (error) {
      // The driver has refused the options. Failing the newest request also ends the loop in `#openForWaiters`.
      const newest = [...this.#waiters].at(-1)
      return newest?.(error, undefined)
    }

    this.#wires.add(wire)
    this.#context.onDial?.(wire)
    try {
      const checked = await this.#withDeadline(wire, 'open', () => wire.opened().then(() => check(wire, hold)))
      const lease = new PooledLease(wire, checked, this)
      this.#leases.add(lease)
      void wire.closed.then(() => this.#remove(lease))
      this.#makeAvailable(lease)
    } catch (error) {
      wire.cut()
      this.#wires.delete(wire)
      if (isFull(error) && this.#leases.size > 0) this.onFull?.(error)
      this.#onOpenFailed(error)
    }
  }

  /** Fails the oldest request, unless the pending connections are enough for all requests. */
  #onOpenFailed(error: unknown): void {
    const { clock, connectTimeoutMs, makeRoom } = this.#context
    const [oldest] = this.#waiters
    if (oldest === undefined || this.#waiters.size <= this.#pending.size) return

    const fail = () => {
      oldest(error, undefined)
      this.#openForWaiters()
    }

    // Tidemark's own connections count towards the server's limit. If this pool has none to wait for, they make room.
    const hasMadeRoom = isFull(error) && !this.#hasConnections && makeRoom()
    if (hasMadeRoom) clock.setTimer(() => this.#openForWaiters(), RETRY_MS)

    const mayGetConnection = hasMadeRoom || (isFull(error) && this.#hasConnections)
    if (mayGetConnection) clock.setTimer(fail, connectTimeoutMs)
    else fail()
  }

  get #hasConnections(): boolean {
    return this.#leases.size + this.#pending.size > 0
  }

  /** Counts the connection as pending until `work` settles. At the deadline the connection is cut, which ends `work`. */
  async #withDeadline<T>(wire: Wire, purpose: 'open' | 'reset', work: () => Promise<T>): Promise<T> {
    const { clock, connectTimeoutMs, deadlines } = this.#context
    const onLate = () => wire.cut(Object.assign(new Error('connect ETIMEDOUT'), { code: 'ETIMEDOUT' }))
    const timer = purpose === 'open' ? deadlines.forOpening(onLate) : clock.setTimer(onLate, connectTimeoutMs)

    this.#pending.add(wire)
    try {
      return await work()
    } finally {
      this.#pending.delete(wire)
      timer.cancel()
    }
  }

  /** Clears the last user's state in the background. If that fails, the connection is closed. */
  #reset(lease: PooledLease): void {
    this.#listeners.noteReset(lease.connection)
    inBackground(() =>
      this.#withDeadline(lease.wire, 'reset', () => lease.clean()).then(
        isClean => (isClean ? this.#makeAvailable(lease) : this.#end(lease)),
        () => this.#end(lease, true),
      ),
    )
  }

  /** Adds a connection to the idle ones, and serves the waiting requests in their order. */
  #makeAvailable(lease: PooledLease): void {
    const { clock } = this.#context
    lease.freeSince = clock.now()
    if (this.#closed !== undefined || this.#ending?.has(lease.wire)) this.#end(lease)
    else this.#idle.push(lease)

    for (const waiter of this.#waiters) {
      const free = this.#takeIdle()
      if (free === undefined) break
      waiter(undefined, free)
    }

    if (this.#idle.length > 0) this.#sweep ??= clock.setTimer(() => this.#endUnused(), SWEEP_MS)
  }

  /** As in mysql2, the application's connections stay open unless `maxIdle` is below the limit. */
  #endUnused(): void {
    const { clock, options, events } = this.#context
    const { maxIdle = this.limit, idleTimeout = 60_000 } = options
    if (maxIdle >= this.configuredLimit && events !== undefined) return

    for (let oldest = this.#idle[0]; oldest !== undefined; oldest = this.#idle[0]) {
      const isUnused = this.#idle.length > maxIdle || clock.now() - oldest.freeSince > idleTimeout
      if (!isUnused) break
      this.#idle.shift()
      this.#end(oldest)
    }

    this.#sweep = this.#idle.length > 0 ? clock.setTimer(() => this.#endUnused(), SWEEP_MS) : undefined
  }

  #end(lease: PooledLease, atOnce = false): void {
    if (atOnce) lease.wire.cut()
    else lease.wire.end()
    this.#remove(lease)
  }

  /** Frees the slot of a connection that is closed or closing. May be called again for the same one. */
  #remove(lease: PooledLease): void {
    this.#leases.delete(lease)
    this.#wires.delete(lease.wire)
    this.#idle = this.#idle.filter(each => each !== lease)
    this.#openForWaiters()
  }
}

/** The message is that of mysql2's pool. */
function poolClosed(): Error {
  return new Error('Pool is closed.')
}

export function timedOut(): PoolError {
  return new PoolError('POOL_TIMEOUT', 'No connection became free in time. Raise connectionLimit or connectTimeoutMs.')
}
