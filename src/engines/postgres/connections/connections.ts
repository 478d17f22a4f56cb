/**
 * The application's connections to one server: a pool, and a check of every new connection before its first use.
 *
 * **Why the check** (rule 1 in `ARCHITECTURE.md`). Tidemark remembers the position that each server has reached. A
 * server keeps what it has reached only within one incarnation, that is one unbroken life of a server and its data. A
 * server may be restored from an older copy, or another server may take over the address. Both accept new connections
 * long before the monitor (`monitor-connection.ts`) notices.
 *
 * **How it works.**
 *
 * 1. The check asks which incarnation the connection leads to, and tags the connection with it.
 * 2. A read that was routed by a remembered position is sent only on a connection to the same incarnation.
 * 3. Otherwise the server is asked for its position again, on that very connection. Then the read is routed anew.
 *
 * Connections of Tidemark's own pools stay out of the pool for a moment after use (`recent-leases.ts`). The pool's
 * limits still hold: a connection goes back at once when a caller waits for one, and after a second at the latest.
 */

import type pg from 'pg'
import type { Cluster } from '../../../core/cluster/cluster.js'
import { ConnectDeadlines, type ConnectLimit } from '../../../core/cluster/connect-deadlines.js'
import { StaggeredStart } from '../../../core/cluster/staggered-start.js'
import type { Withdraw } from '../../../core/fairness/pool-turns.js'
import type { Node } from '../../../core/node/node.js'
import { lineageOf, type Observation } from '../../../core/position/lineage.js'
import type { Clock } from '../../../core/support/clock.js'
import { inBackground } from '../../../core/support/in-background.js'
import { settleWithin } from '../../../core/support/settle-within.js'
import { EarlyConnection } from '../../sql/early-connection.js'
import type { PostgresNodeSpec } from '../config.js'
import { clientsOf } from '../driver/client-fields.js'
import { type Connection, type Driver, destroy } from '../driver/driver.js'
import { connectTimedOut } from '../driver/driver-errors.js'
import { LOGIN_TIMEOUT_MS, limitLogins } from '../driver/limit-logins.js'
import { onOwnConnection } from '../driver/own-connection.js'
import { requestClient } from '../driver/request-client.js'
import type { ServerIdentity } from '../server/position-query.js'
import { ConnectionCheck } from './connection-check.js'
import type { Identify } from './identifier.js'
import { type LeaseCallback, PooledLease, type Tag } from './lease.js'
import { probePoolMode } from './pool-mode.js'
import { Pooler } from './pooler.js'
import { KEEP_MS, RecentLeases } from './recent-leases.js'
import { Resets } from './resets.js'
import { SetUps } from './set-up.js'

/**
 * A connection in constant use goes back to the pool after this time at the latest. So the pool can replace an old
 * connection.
 */
const MAX_HELD_MS = 1_000
/** `close()` waits this long for running statements, and then cuts their connections. */
const CLOSE_GRACE_MS = 5_000

/** One request for a connection. It may wait for a reset, for a pause, in the pool, and for a check. */
interface Request {
  readonly callback: LeaseCallback<PooledLease>
  isWithdrawn: boolean
  /** Ends the present wait. */
  leave: Withdraw | undefined
}

export class Connections {
  readonly pool: pg.Pool
  readonly deadlines: ConnectDeadlines
  /** Called when a caller has given a connection back. */
  onGivenBack: (() => void) | undefined
  readonly #owned: boolean
  /**
   * Whether a connection may stay out of the pool for a moment after its use. False for a pool that the application
   * has made, and for a pool that closes connections soon after use, or after a number of uses.
   */
  readonly #keepsRecent: boolean
  readonly #node: Node
  readonly #clock: Clock
  readonly #check: ConnectionCheck
  readonly #setUps: SetUps
  readonly #staggered: StaggeredStart
  /** Connections that were used a moment ago, and are free now. At most as many as the pool has connections. */
  readonly #recent: RecentLeases
  /** Every connection that is out of the pool. */
  readonly #leased = new Set<PooledLease>()
  readonly #resets: Resets
  /** Connections that were last clean before this time may have state: see {@link resetAll}. */
  #resetAllAt = Number.NEGATIVE_INFINITY
  #replaceAllAt = Number.NEGATIVE_INFINITY
  #closing = false
  readonly #early = new EarlyConnection()
  /** Set while {@link openEarly} opens a connection that no request waits for yet. Settles when that one is free. */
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
    this.#owned = spec.pool === undefined
    this.pool = spec.pool ?? new driver.Pool({ ...spec.clientConfig, ...PIPELINED })
    const ofPoolMs = this.pool.options.connectionTimeoutMillis || 0
    const limit = { timeoutMs: Math.max(timeoutMs, ofPoolMs), isStrict: isStrict || ofPoolMs > 0 }
    this.deadlines = new ConnectDeadlines(node, cluster, clock, limit)
    if (this.#owned && ofPoolMs === 0) limitLogins(this.pool, onLate => this.deadlines.forOpening(onLate))
    const loginMs: number | undefined = Reflect.get(this.pool.options, LOGIN_TIMEOUT_MS)
    if (loginMs) limitLogins(this.pool, onLate => clock.setTimer(onLate, loginMs))
    this.#setUps = new SetUps(this.pool)
    this.#resets = new Resets(this.#setUps, clock, timeoutMs, first => {
      const config = { ...spec.clientConfig, pipeline: false }
      return onOwnConnection(driver, config, timeoutMs, clock, second => probePoolMode(first, second, clock))
    })
    this.#check = new ConnectionCheck(clock, this.deadlines, identify, (seen, identity) => {
      this.keepThroughRestart(seen, identity)
      cluster.observe(node, seen)
    })
    this.#recent = new RecentLeases(clock, lease => this.#recentToPool(lease))
    this.#staggered = new StaggeredStart(node, cluster, clock)
    const { idleTimeoutMillis, maxUses = Number.POSITIVE_INFINITY } = this.pool.options
    this.#keepsRecent = this.#owned && maxUses === Number.POSITIVE_INFINITY && (idleTimeoutMillis || KEEP_MS * 2) > KEEP_MS
    // The pool replaces an idle connection that breaks. Without a listener the error would end the process.
    if (this.#owned) this.pool.on('error', () => {})
  }

  /** The pooler in front of the server, such as PgBouncer. `undefined` as long as none is known. */
  get pooler(): Pooler | undefined {
    return this.#check.pooler
  }

  /** To be called when the monitor has found a pooler. */
  notePooler(): void {
    this.#check.pooler ??= new Pooler(this.#clock)
  }

  /** Connections that are open and not in use. */
  get idleCount(): number {
    return this.pool.idleCount + this.#recent.size + this.#resets.size
  }

  /** How many connections a caller could get now, without waiting for another caller's. */
  get freeCount(): number {
    const { pool } = this
    return pool.idleCount + this.#recent.size + pool.options.max - pool.totalCount - pool.waitingCount
  }

  /** Whether the pool would open a new connection for the next caller. */
  get #wouldOpenNew(): boolean {
    const { idleCount, totalCount, options } = this.pool
    return idleCount === 0 && totalCount < options.max
  }

  /** Returns a connection that was used a moment ago and is free now. `undefined` if there is none. Opens no new one. */
  take(): PooledLease | undefined {
    this.#early.noteRequest()
    for (let lease = this.#recent.take(); lease !== undefined; lease = this.#recent.take()) {
      if (this.#isCurrent(lease.tag)) return lease
      this.#toPool(lease, lease.tag.broken)
    }
    return undefined
  }

  /** Opens a connection for the first request of a waking process, if the pool has none. */
  openEarly(polled: Promise<void>): void {
    const hold = this.pool.totalCount === 0 && !this.#closing ? this.#early.holdUntil(polled) : undefined
    if (hold === undefined) return

    this.#opening = this.#openFree(hold).finally(() => {
      this.#opening = undefined
    })
    // The monitor reports a server that does not answer.
    this.#opening.catch(() => {})
  }

  async #openFree(hold: Promise<void>): Promise<void> {
    const connection = await new Promise<Connection>((resolve, reject) => {
      this.#connect((error, opened) => (opened === undefined ? reject(error) : resolve(opened)))
    })
    const tag = await this.check(connection, hold).catch(error => {
      connection.release(true)
      throw error
    })
    this.giveBack(this.#lease(connection, tag), tag.broken)
  }

  /** Resets each connection before its next user gets it. For statements that have left state unnoticed. */
  resetAll(): void {
    this.#resetAllAt = this.#clock.now()
  }

  /** Closes each open connection instead of giving it to its next user. For settings that only a login gives. */
  replaceAll(): void {
    this.#replaceAllAt = this.#clock.now()
  }

  /** Closes the idle connections now, and each other one when it is given back. */
  endAll(): void {
    this.replaceAll()
    this.#recent.clear()
    for (let idle = this.pool.idleCount - this.pool.waitingCount; idle > 0; idle--)
      this.pool.connect((_, connection) => connection?.release(true))
  }

  #needsReset({ cleanAt }: Tag): boolean {
    return cleanAt < this.#resetAllAt
  }

  /**
   * Whether an idle connection must be closed. The pool counts idle time only from when it gets the connection. If the
   * process is frozen before that, the pool takes a connection for fresh that a gateway has long forgotten.
   */
  #isExpired({ openedAt, idleSince }: Tag): boolean {
    if (openedAt < this.#replaceAllAt) return true
    const { idleTimeoutMillis, min = 0 } = this.pool.options
    if (idleSince === undefined || !idleTimeoutMillis) return false
    return this.#clock.now() - idleSince > idleTimeoutMillis && this.pool.totalCount > min
  }

  /** Whether a connection works, and its last check is still true: the same server is at this address, in the same role. */
  #isCurrent(tag: Tag): boolean {
    const { incarnation, role, lineage } = this.#node
    if (this.#needsReset(tag) || this.#isExpired(tag)) return false
    if (tag.broken || tag.pooler?.isMoved || tag.identity.incarnation !== incarnation || tag.role !== role) return false
    // Since the connection was checked, Tidemark may have given this server's timeline a new number (2.001 for 2).
    return tag.writes === undefined || lineage === undefined || tag.writes === lineage
  }

  /**
   * Whether the connection was opened to an earlier primary: since then, the address leads to another server, or the
   * server has restarted. The earlier primary may never answer, so Tidemark does not ask it for its position.
   */
  #leadsToEarlierPrimary({ identity, role, pooler }: Tag): boolean {
    return role === 'primary' && pooler === undefined && !this.#node.balanced && identity.incarnation !== this.#node.incarnation
  }

  /** Calls back with a checked connection, or with the driver's error when there is none within the deadline. */
  acquire(callback: LeaseCallback<PooledLease>): Withdraw {
    const request: Request = {
      callback: (error, lease) => (request.isWithdrawn ? lease?.release() : callback(error, lease)),
      isWithdrawn: false,
      leave: undefined,
    }
    this.#acquireAfterReset(request)
    return () => {
      request.isWithdrawn = true
      request.leave?.()
    }
  }

  #acquireAfterReset(request: Request): void {
    // An earlier caller goes first. Otherwise this one could take the last place in the pool.
    this.#resets.endWait()
    const waitsForReset = this.#resets.size > 0 && this.#recent.size === 0 && this.#wouldOpenNew && !this.#closing
    if (waitsForReset) this.#resets.wait(() => this.#acquire(request))
    else this.#acquire(request)
  }

  #acquire(request: Request): void {
    if (request.isWithdrawn) return
    const { callback } = request
    const kept = this.take()
    if (kept !== undefined) {
      callback(undefined, kept)
      return
    }
    if (this.#opening !== undefined) {
      this.#opening.then(
        () => this.#acquire(request),
        error => callback(error, undefined),
      )
      this.#opening = undefined
      return
    }
    const pauseMs = this.#wouldOpenNew ? this.#staggered.pauseMs : 0
    if (pauseMs > 0) {
      const pause = this.#clock.setTimer(() => this.#acquire(request), pauseMs, { keepAlive: true })
      request.leave = () => pause.cancel()
      return
    }
    request.leave = this.#connect((error, connection) => {
      if (connection === undefined) return callback(error, undefined)
      const tag = this.#check.tagOf(connection)
      if (tag !== undefined && this.#isCurrent(tag)) return callback(undefined, this.#lease(connection, tag))
      if (tag !== undefined && (this.#leadsToEarlierPrimary(tag) || this.#isExpired(tag))) {
        connection.release(true)
        return this.#acquire(request)
      }
      if (tag !== undefined && this.#needsReset(tag)) {
        this.giveBack(this.#lease(connection, tag), false)
        return this.#acquireAfterReset(request)
      }
      this.check(connection).then(
        checked => callback(undefined, this.#lease(connection, checked)),
        problem => {
          connection.release(true)
          callback(problem, undefined)
        },
      )
    })
  }

  /** Takes a connection back from a caller. Keeps it for the next caller for a moment, or gives it to the pool. */
  giveBack(lease: PooledLease, discard: boolean): void {
    // The application may use its own pool directly, so only that pool knows how long a connection was idle.
    if (this.#owned) lease.tag.idleSince = this.#clock.now()
    this.#takeBack(lease, discard)
  }

  #takeBack(lease: PooledLease, discard: boolean): void {
    const { tag } = lease
    if (this.#needsReset(tag)) tag.leftState = 'any'
    if (tag.leftState === 'any') tag.cleanAt = this.#clock.now()
    if (tag.leftState === 'any' && !this.#losesState(lease)) {
      if (discard || this.#closing) this.#toPool(lease, true)
      else inBackground(() => this.#reset(lease))
      this.onGivenBack?.()
      return
    }
    tag.hasOldSequences ||= tag.leftState === 'sequences'
    tag.leftState = 'none'
    const { isLent } = lease
    lease.isLent = false
    const isOverdue = this.#clock.now() - lease.leasedAt > MAX_HELD_MS
    if (discard || isLent || !this.#keepsRecent || this.#closing || this.pool.waitingCount > 0 || isOverdue)
      this.#toPool(lease, discard)
    else this.#recent.add(lease)
    this.onGivenBack?.()
  }

  /**
   * Whether a pooler gives the next caller another database session anyway. Then the state that the last caller left
   * needs no reset, unless the pooler itself keeps some of it.
   */
  #losesState({ connection, pooler, tag }: PooledLease): boolean {
    return pooler?.mode === 'transaction' && !tag.parameters?.areChanged && connection.getTransactionStatus?.() === 'I'
  }

  #reset(lease: PooledLease): void {
    this.#resets.begin(lease, isReset => {
      lease.tag.leftState = 'none'
      lease.tag.hasOldSequences = false
      this.#takeBack(lease, !isReset || lease.tag.broken)
    })
  }

  /**
   * Resolves within {@link CLOSE_GRACE_MS}. The pool's own `end()` has no limit: it waits for logins to a silent host, and for
   * clients that are never released.
   */
  async close(): Promise<void> {
    const clients = this.#owned ? [...clientsOf(this.pool)] : []
    const cut = () => {
      for (const client of [...clients, ...clientsOf(this.pool)]) destroy(client)
    }
    // Even after `end()`, the socket of an idle client waits for its server's goodbye, and would keep the process alive.
    if (this.#owned) this.#clock.setTimer(cut, CLOSE_GRACE_MS)

    const ended = await settleWithin(this.#clock, CLOSE_GRACE_MS, () => this.#end())
    if ('cause' in ended && this.#owned) cut()
  }

  async #end(): Promise<void> {
    // A caller who waits only because of a reset gets his connection. A plain pool would have given it to him already.
    this.#resets.endWait()
    if (this.#resets.size > 0 && this.pool.waitingCount > 0) await this.#resets.ended()
    this.#closing = true
    this.deadlines.close()
    this.#staggered.stop()
    this.#recent.clear()
    if (this.#owned) await this.pool.end()
  }

  #lease(connection: Connection, tag: Tag): PooledLease {
    const lease = new PooledLease(connection, tag, this.#clock.now(), this)
    this.#leased.add(lease)
    return lease
  }

  /**
   * The pool starts its idle timer in `release`, and gets only the time that is left. Vercel suspends a process 100 ms after
   * the idle time, so a later timer would never fire.
   */
  #recentToPool(lease: PooledLease): void {
    const { options } = this.pool
    const { idleTimeoutMillis } = options
    const idleMs = this.#clock.now() - (lease.tag.idleSince ?? lease.freeSince)
    const discard = lease.tag.broken || this.#isExpired(lease.tag)
    if (idleTimeoutMillis) options.idleTimeoutMillis = Math.max(1, Math.round(idleTimeoutMillis - idleMs))
    try {
      this.#toPool(lease, discard)
    } finally {
      options.idleTimeoutMillis = idleTimeoutMillis
    }
  }

  #toPool(lease: PooledLease, discard: boolean): void {
    const { connection, tag } = lease
    this.#leased.delete(lease)
    // The pool may open a connection for a waiting caller now.
    const release = () => inBackground(() => connection.release(discard || tag.openedAt < this.#replaceAllAt))
    if (tag.ending === undefined) release()
    else void tag.ending.then(release)
  }

  /** Keeps the connection open until `ending` resolves. Only then it goes back to the pool, or is closed. */
  closeAfter(connection: Connection, ending: Promise<void>): void {
    const tag = this.#check.tagOf(connection)
    if (tag !== undefined) tag.ending = ending
  }

  #connect(callback: (error: unknown, connection: Connection | undefined) => void): Withdraw {
    const onLate = () => {
      withdraw()
      callback(connectTimedOut(), undefined)
    }
    const hasDeadline = this.pool.options.connectionTimeoutMillis || (this.#owned && this.#wouldOpenNew)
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

  /** Asks which server answers on a connection, and for its position. Rejects when there is no answer in time. */
  check(connection: Connection, hold?: Promise<void>): Promise<Tag> {
    this.#setUps.hooksCalled(connection)
    if (this.#check.tagOf(connection) === undefined) {
      // Besides failing the query, the driver emits "error". Without a listener that would end the process.
      connection.on('error', error => this.#onBroken(connection, error))
      connection.on('end', () => this.#onBroken(connection))
    }
    return this.#check.run(connection, hold)
  }

  /**
   * Lets connections through a pooler survive a restart of the server. Must be called before `cluster.observe` learns
   * of the restart, since that would cut the connections.
   *
   * While the server restarts, the pooler holds back the statements. It runs them when the server is there again. So
   * the connections need not be cut, unless the server continues in another history.
   */
  keepThroughRestart({ role, system, epoch }: Observation, identity: ServerIdentity): void {
    if (this.#node.balanced) return
    for (const { tag } of this.#leased) {
      const isSame = tag.role === role && (tag.writes === undefined || tag.writes === lineageOf(system, epoch ?? 0))
      const { pid, searchPath } = tag.identity
      if (tag.pooler !== undefined && isSame) tag.identity = { ...identity, pid, searchPath }
    }
  }

  #onBroken(connection: Connection, error?: Error): void {
    const tag = this.#check.tagOf(connection)
    if (tag !== undefined) tag.broken = true
    const lease = this.#recent.remove(connection)
    if (lease === undefined) return
    // To the application it was an idle connection of the pool. The pool replaces it, and emits the error.
    this.#toPool(lease, true)
    if (error !== undefined) this.pool.emit('error', error, connection)
  }
}

/**
 * Options for the driver. They let it send a statement before earlier ones have been answered: for example a write,
 * and right behind it the query for its position.
 */
export const PIPELINED: object = { pipeline: true }
