/**
 * The application's connections to one server: a pool, and a check of every new connection before its first use.
 *
 * **Why the check** (rule 1 in `ARCHITECTURE.md`). Tidemark remembers the position that each server has reached. That
 * position holds only within one incarnation, which is one uninterrupted run of a server on its data. A server may be
 * restored from an older copy, or another server may take over the address. Both accept new connections long before the
 * monitor (`monitor-connection.ts`) notices.
 *
 * 1. The check queries the server's incarnation, and tags the connection with it.
 * 2. A read that was routed by a remembered position is sent only on a connection to the same incarnation.
 * 3. Otherwise the read is routed again. A connection to another incarnation is checked again or closed (`reuse-rules.ts`).
 *
 * A connection of Tidemark's own pools stays out of the driver's pool for a moment after its use (`idle-leases.ts`).
 *
 * **Order of reading.** `#acquire` and `#resetOrKeep` in this file, then `reuse-rules.ts` and `resets.ts`.
 */

import type pg from 'pg'
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { ConnectDeadlines, type ConnectLimit } from '../../../../core/cluster/connect-deadlines.ts'
import { StaggeredStart } from '../../../../core/cluster/staggered-start.ts'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { Withdraw } from '../../../../core/fairness/pool-turns.ts'
import type { Node } from '../../../../core/node/node.ts'
import { lineageOf, type Observation } from '../../../../core/position/timeline.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { EarlyConnection } from '../../../sql/connections/early-connection.ts'
import { noteRelease } from '../../../sql/connections/repeated-set-up.ts'
import type { PostgresNodeSpec } from '../../config.ts'
import { clientsOf } from '../../driver/clients/client-fields.ts'
import { failStatementsAtEnd } from '../../driver/clients/end-client.ts'
import { nextIdleClient, stopIdleTimers, takeIdleClient } from '../../driver/clients/idle-clients.ts'
import { endPool, requestClient } from '../../driver/clients/request-client.ts'
import { LOGIN_TIMEOUT_MS, limitLogins } from '../../driver/config/limit-logins.ts'
import { allowExit, type Connection, type Driver, destroy, untilDestroyed } from '../../driver/driver.ts'
import { connectTimedOut } from '../../driver/driver-errors.ts'
import { onOwnConnection } from '../../driver/own/own-connection.ts'
import type { ServerIdentity } from '../../server/position-query.ts'
import type { Identify } from '../identify/identifier.ts'
import { probePoolMode } from '../identify/pool-mode.ts'
import { Pooler } from '../identify/pooler.ts'
import { ConnectionCheck } from './connection-check.ts'
import { IdleLeases } from './idle-leases.ts'
import { type LeaseCallback, PooledLease, type Tag } from './lease.ts'
import { Resets } from './resets.ts'
import { ReuseRules } from './reuse-rules.ts'
import { SetUps } from './set-up.ts'

/** `close()` waits this long for running statements, and then cuts their connections. */
const CLOSE_GRACE_MS = 5_000

/**
 * Driver options that let it send a statement before earlier ones have been answered, such as a write followed by its
 * position query.
 */
export const PIPELINED: object = { pipeline: true }

/** One request for a connection. It may wait for a reset, for a pause, in the pool, and for a check. */
interface Request {
  readonly callback: LeaseCallback<PooledLease>
  isWithdrawn: boolean
  /** Cancels the current wait. */
  cancelWait: Withdraw | undefined
}

export class Connections {
  readonly pool: pg.Pool
  readonly deadlines: ConnectDeadlines
  /** Called when a caller has released a connection. */
  onGivenBack: ((lease: PooledLease) => void) | undefined
  /** Whether Tidemark has created the pool. Otherwise it belongs to the application. */
  readonly #ownsPool: boolean
  /** Whether the connections are pipelined although the application has not asked for it. */
  readonly #addsPipeline: boolean
  readonly #node: Node
  readonly #clock: Clock
  readonly #check: ConnectionCheck
  readonly #setUps: SetUps
  readonly #staggered: StaggeredStart
  readonly #idle: IdleLeases
  /** Every connection that is out of the pool. */
  readonly #leased = new Set<PooledLease>()
  readonly #resets: Resets
  readonly #reuse: ReuseRules
  #probeCount = 0
  #isClosing = false
  #announcedAt: number | undefined
  readonly #early = new EarlyConnection()
  /** Set while {@link openEarly} opens a connection that no request waits for yet. Settles when it is free. */
  #opening: Promise<void> | undefined

  constructor(
    spec: PostgresNodeSpec,
    node: Node,
    cluster: Cluster,
    driver: Driver,
    clock: Clock,
    { timeoutMs, isStrict }: ConnectLimit,
    identify: Identify,
  ) {
    this.#node = node
    this.#clock = clock
    this.#ownsPool = spec.pool === undefined
    this.#addsPipeline = this.#ownsPool && spec.clientConfig.pipeline !== true
    this.pool = spec.pool ?? new driver.Pool({ ...spec.clientConfig, ...PIPELINED })
    this.#reuse = new ReuseRules(node, this.pool, clock)

    const poolTimeoutMs = this.pool.options.connectionTimeoutMillis || 0
    const limit = { timeoutMs: Math.max(timeoutMs, poolTimeoutMs), isStrict: isStrict || poolTimeoutMs > 0 }
    this.deadlines = new ConnectDeadlines(node, cluster, clock, limit)
    if (this.#ownsPool && poolTimeoutMs === 0) limitLogins(this.pool, onLate => this.deadlines.forOpening(onLate))
    const loginTimeoutMs: number | undefined = Reflect.get(this.pool.options, LOGIN_TIMEOUT_MS)
    if (loginTimeoutMs) limitLogins(this.pool, onLate => clock.setTimer(onLate, loginTimeoutMs))

    this.#setUps = new SetUps(this.pool, this.#ownsPool)
    this.#resets = new Resets(this.#setUps, clock, timeoutMs, first => {
      const config = { ...spec.clientConfig, pipeline: false }
      return onOwnConnection(driver, config, timeoutMs, clock, second => probePoolMode(first, second, clock))
    })
    this.#check = new ConnectionCheck(clock, this.deadlines, identify, (seen, identity) => {
      // An old connection to a pooler has reached another server. Only a new one can tell a restart from a moved address.
      if (node.hasMovedFrom(seen)) this.replaceAll()
      else this.keepThroughRestart(seen, identity)
      cluster.observe(node, seen)
    })

    this.#idle = new IdleLeases(this.pool, this.#reuse, clock, (lease, discard) => this.#returnToPool(lease, discard))
    this.#staggered = new StaggeredStart(node, cluster, clock)

    // The pool replaces an idle connection that breaks. Without a listener the error would end the process.
    if (this.#ownsPool) this.pool.on('error', () => {})
  }

  onWarning(warn: (message: string) => void): void {
    this.#resets.warn = warn
  }

  /** The pooler in front of the server, such as PgBouncer. `undefined` until one is detected. */
  get pooler(): Pooler | undefined {
    return this.#check.pooler
  }

  /** Call it when the monitor has found a pooler. */
  notePooler(): void {
    this.#check.pooler ??= new Pooler(this.#clock)
  }

  /** Connections that are open and not in use. */
  get idleCount(): number {
    return this.pool.idleCount + this.#idle.size + this.#resets.size
  }

  /** How many connections a caller could get now, without waiting for a release. */
  get freeCount(): number {
    const { pool } = this
    return pool.idleCount + this.#idle.size + pool.options.max - pool.totalCount - pool.waitingCount
  }

  /** How many requests of {@link acquireForProbe} have no answer yet. */
  get probeCount(): number {
    return this.#probeCount
  }

  /** Whether the pool would open a new connection for the next caller. */
  get #wouldOpenNew(): boolean {
    const { idleCount, totalCount, options } = this.pool
    return idleCount === 0 && totalCount < options.max
  }

  /** Returns an idle connection, if one needs no wait. Never opens a connection. */
  take(): PooledLease | undefined {
    this.#early.noteRequest()
    const lease = this.#idle.size > 0 ? this.#idle.takeCurrent() : this.#takeCurrentFromPool()
    // See `close`.
    if (lease !== undefined && this.#announcedAt !== undefined) lease.leasedAt = this.#clock.now()
    return lease
  }

  #takeCurrentFromPool(): PooledLease | undefined {
    const next = this.#ownsPool ? nextIdleClient(this.pool) : undefined
    const tag = next && this.#check.tagOf(next)
    return tag !== undefined && this.#reuse.isCurrent(tag) ? this.#lease(takeIdleClient(this.pool)!, tag) : undefined
  }

  /** Returns the idle connection that is next in turn, whatever it needs before its use. */
  #takeAny(): Connection | undefined {
    const lease = this.#idle.takeAny()
    if (lease === undefined) return this.#ownsPool ? takeIdleClient(this.pool) : undefined

    this.#leased.delete(lease)
    return lease.connection
  }

  /** Opens a connection for the first request of a waking process, if the pool has none. */
  openEarly(polled: Promise<void>): void {
    const hold = this.pool.totalCount === 0 && !this.#isClosing ? this.#early.holdUntil(polled) : undefined
    if (hold === undefined) return

    this.#opening = this.#openSpare(hold).finally(() => {
      this.#opening = undefined
    })
    // The monitor reports a server that does not answer.
    this.#opening.catch(() => {})
  }

  async #openSpare(hold: Promise<void>): Promise<void> {
    const connection = await new Promise<Connection>((resolve, reject) => {
      this.#connect((error, opened) => (opened === undefined ? reject(error) : resolve(opened)))
    })
    const tag = await this.check(connection, hold).catch(error => {
      connection.release(true)
      throw error
    })

    this.release(this.#lease(connection, tag), tag.broken)
  }

  /** Resets each connection before its next user gets it. Use it when statements may have left state unnoticed. */
  resetAll(): void {
    this.#reuse.resetAll()
  }

  /** Closes each open connection instead of reusing it. Use it for settings that take effect only at login. */
  replaceAll(): void {
    this.#reuse.replaceAll()
  }

  /** Closes the idle connections now, and the others when they are released. */
  endAll(): void {
    // A connection that `openEarly` is still opening has no request, and would stay idle.
    this.#opening?.then(() => this.endAll()).catch(() => {})

    this.replaceAll()
    for (let idle = this.#takeAny(); idle !== undefined; idle = this.#takeAny()) {
      // The socket stays open until the server closes it, which a frozen server never does.
      if (this.pool.options.allowExitOnIdle) allowExit(idle)
      inBackground(() => idle.release(true))
    }

    // The application's own pool hands out its idle connections only through `connect`.
    for (let idle = this.pool.idleCount - this.pool.waitingCount; idle > 0; idle--) {
      this.pool.connect((_, connection) => connection?.release(true))
    }
  }

  /** As {@link acquire}, for a query of Tidemark's own. That is no reason to end the state which a caller has left. */
  acquireForProbe(callback: LeaseCallback<PooledLease>): void {
    this.#probeCount++
    this.acquire((error, lease) => {
      this.#probeCount--
      callback(error, lease)
    })
  }

  /** Calls back with a checked connection, or with the driver's error when there is none within the deadline. */
  acquire(callback: LeaseCallback<PooledLease>): Withdraw {
    const request: Request = {
      callback: (error, lease) => (request.isWithdrawn ? lease?.release() : callback(error, lease)),
      isWithdrawn: false,
      cancelWait: undefined,
    }

    this.#acquireAfterReset(request)
    return () => {
      request.isWithdrawn = true
      request.cancelWait?.()
    }
  }

  /** Waits briefly for a connection that is being reset, which is quicker than opening another one. */
  #acquireAfterReset(request: Request): void {
    // An earlier caller goes first. Otherwise this one could take the last slot in the pool.
    this.#resets.endWait()

    const waitsForReset = this.#resets.size > 0 && this.#idle.size === 0 && this.#wouldOpenNew && !this.#isClosing
    if (waitsForReset) this.#resets.wait(() => this.#acquire(request))
    else this.#acquire(request)
  }

  /** Starts over after each wait, because a connection may have become free meanwhile. */
  #acquire(request: Request): void {
    if (request.isWithdrawn) return

    // 1. Take the idle connection that was used last.
    const ready = this.take()
    if (ready !== undefined) {
      request.callback(undefined, ready)
      return
    }
    const outdated = this.#takeAny()
    if (outdated !== undefined) {
      this.#handOut(outdated, request)
      return
    }

    // 2. Wait for the connection that `openEarly` is opening. Only the first request does.
    if (this.#opening !== undefined) {
      this.#opening.then(
        () => this.#acquire(request),
        error => request.callback(error, undefined),
      )
      this.#opening = undefined
      return
    }

    // 3. Pause before opening a connection, if the staggered start requires it.
    const pauseMs = this.#wouldOpenNew ? this.#staggered.pauseMs : 0
    if (pauseMs > 0) {
      const pause = this.#clock.setTimer(() => this.#acquire(request), pauseMs, { keepAlive: true })
      request.cancelWait = () => pause.cancel()
      return
    }

    // 4. Get a connection from the pool.
    request.cancelWait = this.#connect((error, connection) => {
      if (connection === undefined) request.callback(error, undefined)
      else this.#handOut(connection, request)
    })
  }

  /** Gives a connection to the request, after a check if it needs one. If it is unfit, the request starts over. */
  #handOut(connection: Connection, request: Request): void {
    const reuse = this.#reuse
    const tag = this.#check.tagOf(connection)

    if (tag === undefined) {
      this.#checkAndHandOut(connection, request)
    } else if (reuse.isCurrent(tag)) {
      request.callback(undefined, this.#lease(connection, tag))
    } else if (reuse.leadsToEarlierServer(tag) || reuse.missesReplica(tag) || reuse.isExpired(tag)) {
      connection.release(true)
      this.#acquire(request)
    } else if (reuse.needsReset(tag)) {
      this.release(this.#lease(connection, tag), false)
      this.#acquireAfterReset(request)
    } else {
      this.#checkAndHandOut(connection, request)
    }
  }

  #checkAndHandOut(connection: Connection, { callback }: Request): void {
    this.check(connection).then(
      tag => callback(undefined, this.#lease(connection, tag)),
      error => {
        connection.release(true)
        callback(error, undefined)
      },
    )
  }

  /** Takes a connection back from its user. `discard` closes it. */
  release(lease: PooledLease, discard: boolean): void {
    // The application may use its own pool directly, so only that pool knows how long a connection was idle.
    if (this.#ownsPool) lease.tag.idleSince = this.#clock.now()
    noteRelease(lease.connection)
    this.#resetOrKeep(lease, discard)
  }

  /** A larger pool sets a connection with a lock aside instead, which lets reads use replicas again. */
  get keepsLocksThroughReset(): boolean {
    return this.pool.options.max === 1 && this.#setUps.canRepeat
  }

  resetExceptLocks(connection: Connection): Promise<void> {
    return inBackground(() => this.#resets.exceptLocks(connection).then(() => this.#letEndAbort(connection)))
  }

  /** Resets a connection that may have state, which then comes here again. A clean one is ready for its next user. */
  #resetOrKeep(lease: PooledLease, discard: boolean): void {
    const { tag } = lease
    if (this.#reuse.needsReset(tag)) tag.leftState = 'any'
    if (tag.leftState === 'any') tag.cleanAt = this.#clock.now()

    const needsReset = tag.leftState === 'any' && !this.#losesState(lease)
    // During a shutdown, a reset would call the application's listeners, whose queries the pool refuses.
    const isUnwanted = this.#announcedAt !== undefined && this.pool.waitingCount === 0
    if (!needsReset) this.#keepOrReturn(lease, discard)
    else if (discard || this.#isClosing || isUnwanted) this.#returnToPool(lease, true)
    else inBackground(() => this.#reset(lease))

    this.onGivenBack?.(lease)
  }

  /** Keeps a connection that needs no reset out of the pool for a moment, unless the pool needs it back. */
  #keepOrReturn(lease: PooledLease, discard: boolean): void {
    lease.tag.leftState = 'none'

    const isKept = this.#ownsPool && !discard && !this.#isClosing && this.#idle.add(lease)
    if (!isKept) this.#returnToPool(lease, discard)
  }

  /**
   * Whether a pooler gives the next user another database session anyway. The last user's state then needs no reset,
   * unless the pooler itself keeps some of it.
   */
  #losesState({ connection, pooler, tag }: PooledLease): boolean {
    return pooler?.mode === 'transaction' && !tag.parameters?.areChanged && connection.getTransactionStatus?.() === 'I'
  }

  #reset(lease: PooledLease): void {
    this.#resets.begin(lease, isReset => {
      lease.tag.leftState = 'none'
      this.#letEndAbort(lease.connection)
      this.#resetOrKeep(lease, !isReset || lease.tag.broken)
    })
  }

  /** The time limit of {@link close} starts now. */
  announceClose(): void {
    this.#announcedAt = this.#clock.now()
  }

  /**
   * Resolves within {@link CLOSE_GRACE_MS}. The pool's own `end()` has no timeout: it waits for logins to an unresponsive
   * host, and for clients that are never released. A caller that has got its connection only after {@link announceClose}
   * gets the full time too, or a long queue would end with a COMMIT that is cut off.
   */
  async close(): Promise<void> {
    const now = this.#clock.now()
    const lastBegun = Math.max(this.#announcedAt ?? now, ...[...this.#leased].map(({ leasedAt }) => leasedAt))
    const withinMs = Math.max(0, lastBegun + CLOSE_GRACE_MS - now)
    const clients = this.#ownsPool ? [...clientsOf(this.pool)] : []
    const cut = () => {
      for (const client of [...clients, ...clientsOf(this.pool)]) destroy(client)
    }

    // Even after `end()`, the socket of an idle client waits for the server to close it, and would keep the process alive.
    const timer = this.#ownsPool ? this.#clock.setTimer(cut, withinMs) : undefined

    const ended = await settleWithin(this.#clock, withinMs, () => this.#end())
    if ('cause' in ended && this.#ownsPool) cut()
    void Promise.all(clients.map(untilDestroyed)).then(() => timer?.cancel())
  }

  async #end(): Promise<void> {
    // A caller that waits only because of a reset still gets its connection, as it would have from a plain pool.
    this.#resets.endWait()
    if (this.#resets.size > 0 && this.pool.waitingCount > 0) await this.#resets.ended()

    this.#isClosing = true
    this.deadlines.close()
    this.#staggered.stop()
    this.#idle.clear()
    if (!this.#ownsPool) return

    stopIdleTimers(this.pool)
    await endPool(this.pool)
  }

  #lease(connection: Connection, tag: Tag): PooledLease {
    const lease = new PooledLease(connection, tag, this.#clock.now(), this)
    this.#leased.add(lease)
    return lease
  }

  #returnToPool(lease: PooledLease, discard: boolean): void {
    const { connection, tag } = lease
    this.#leased.delete(lease)

    // The pool may now open a connection for a waiting caller, which must not inherit this caller's context.
    const release = () => inBackground(() => connection.release(discard || this.#reuse.needsReplacement(tag)))
    if (tag.ending === undefined) release()
    else void tag.ending.then(release)
  }

  /** Keeps the connection open until `ending` resolves. Only then is it closed or returned to the pool. */
  closeAfter(connection: Connection, ending: Promise<void>): void {
    const tag = this.#check.tagOf(connection)
    if (tag !== undefined) tag.ending = ending
  }

  /** Requests a connection from the pool, with a deadline. */
  #connect(callback: (error: unknown, connection: Connection | undefined) => void): Withdraw {
    const onLate = () => {
      withdraw()
      callback(connectTimedOut(), undefined)
    }
    const hasDeadline = this.pool.options.connectionTimeoutMillis || (this.#ownsPool && this.#wouldOpenNew)
    const timer = hasDeadline ? undefined : this.deadlines.forQueue(onLate)

    // A new socket would keep this caller's context for all its later users.
    const withdraw = inBackground(() =>
      requestClient(this.pool, (error, connection) => {
        timer?.cancel()
        callback(error, connection)
      }),
    )

    return () => {
      timer?.cancel()
      withdraw()
    }
  }

  /** Queries the identity and the position of a connection's server. Rejects if it does not respond in time. */
  check(connection: Connection, hold?: Promise<void>): Promise<Tag> {
    this.#setUps.hooksCalled(connection)
    if (this.#check.tagOf(connection) !== undefined) return this.#check.run(connection, hold)

    // Besides failing the query, the driver emits "error". Without a listener that would end the process.
    connection.on('error', error => this.#onBroken(connection, error))
    connection.on('end', () => this.#onBroken(connection))
    this.#letEndAbort(connection)
    return this.#checkNew(connection, hold)
  }

  #letEndAbort(connection: Connection): void {
    const isLeased = () => this.#leased.values().some(lease => lease.connection === connection)
    if (this.#addsPipeline) failStatementsAtEnd(connection, isLeased)
  }

  async #checkNew(connection: Connection, hold: Promise<void> | undefined): Promise<Tag> {
    const inTime = (work: Promise<void>) => {
      const deadline = this.deadlines.forOpening(() => destroy(connection))
      return work.finally(() => deadline.cancel())
    }

    const setUp = this.#setUps.takeFirstSetUp(connection)
    if (setUp !== undefined) await inTime(setUp)

    const tag = await this.#check.run(connection, hold)
    if (this.#setUps.hasOnlySetUp(connection)) await inTime(this.#resets.noteLastingState(connection, tag))
    return tag
  }

  /**
   * Lets connections through a pooler survive a restart of the server. Must be called before `cluster.observe` learns
   * of the restart, since that would cut the connections.
   *
   * While the server restarts, the pooler holds back the statements, and runs them when the server is back. The
   * connections therefore need not be cut, unless the server continues on another timeline.
   */
  keepThroughRestart({ role, system, epoch }: Observation, identity: ServerIdentity): void {
    if (this.#node.balanced) return

    for (const { tag } of [...this.#leased].filter(lease => !this.#idle.has(lease))) {
      const isSame = tag.role === role && (tag.writes === undefined || tag.writes === lineageOf(system, epoch ?? 0))
      const { pid, searchPath, connectedAt } = tag.identity
      if (tag.pooler !== undefined && isSame) tag.identity = { ...identity, pid, searchPath, connectedAt }
    }
  }

  #onBroken(connection: Connection, error?: Error): void {
    const tag = this.#check.tagOf(connection)
    if (tag !== undefined) tag.broken = true

    const lease = this.#idle.remove(connection)
    if (lease === undefined) return

    // To the application, a kept connection is an idle one of the pool. So the pool must replace it and emit the error.
    this.#returnToPool(lease, true)
    if (error !== undefined) this.pool.emit('error', Object.assign(error, { client: connection }), connection)
  }
}
