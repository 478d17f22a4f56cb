/**
 * A connection pool: the connections of one process to one address, up to a limit. Before the first use of a
 * connection, the pool asks which server it leads to (rule 1 in ARCHITECTURE.md).
 *
 * A connection never outlives a restart of its server. So the pool asks again only in two cases: the server's role or
 * log history has changed, or the address leads to several servers.
 */

import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { Lease } from '../../src/core/engine/engine.ts'
import { PoolTurns, type Withdraw } from '../../src/core/fairness/pool-turns.ts'
import type { Node } from '../../src/core/node/node.ts'
import { writesOf } from '../../src/core/position/executed.ts'
import type { Observation, Role } from '../../src/core/position/timeline.ts'
import type { Clock, Timer } from '../../src/core/time/clock.ts'
import type { Connection } from './connection.ts'
import { identityOf, observationOf, type ServerIdentity } from './position-answers.ts'
import { ConnectionLostError, PoolTimeoutError } from './protocol.ts'

/** A connection of the pool, with the identity and role of its server. */
export class SimulatedLease implements Lease {
  readonly connection: Connection
  readonly cluster: Cluster
  identity!: ServerIdentity
  role!: Role
  writes: string | undefined
  readonly #returnToPool: (lease: SimulatedLease, discard: boolean) => void

  constructor(connection: Connection, cluster: Cluster, returnToPool: (lease: SimulatedLease, discard: boolean) => void) {
    this.connection = connection
    this.cluster = cluster
    this.#returnToPool = returnToPool
  }

  get incarnation(): string {
    return this.identity.incarnation
  }

  tag(identity: ServerIdentity, seen: Observation): void {
    this.identity = identity
    this.role = seen.role
    this.writes = writesOf(seen)
  }

  release(discard = false): void {
    this.#returnToPool(this, discard)
  }
}

interface Waiting {
  readonly callback: (error: unknown, lease: SimulatedLease | undefined) => void
  readonly timer: Timer
}

export interface PoolOptions {
  readonly node: Node
  readonly cluster: Cluster
  readonly clock: Clock
  readonly maxConnections: number
  readonly connectTimeoutMs: number
  readonly open: () => Connection
}

export class ConnectionPool {
  /** Callers get their connections here. */
  readonly turns: PoolTurns<SimulatedLease>
  readonly #options: PoolOptions
  /** The free connections. The one that was used last is at the end, and is taken first. */
  readonly #idle: SimulatedLease[] = []
  readonly #inUse = new Set<SimulatedLease>()
  readonly #waiting: Waiting[] = []
  #opening = 0
  #closed = false
  #onQuiet: (() => void) | undefined

  constructor(options: PoolOptions) {
    this.#options = options
    this.turns = new PoolTurns(options.clock, {
      timeoutMs: options.connectTimeoutMs,
      timedOut: () => this.#timedOut(),
      hasFree: () => this.#inUse.size + this.#waiting.length < options.maxConnections,
      acquire: callback => this.#acquire(callback),
    })
    options.node.freeConnections = () =>
      options.maxConnections - this.#inUse.size - this.#waiting.length - this.turns.waitingCount
  }

  /** Returns a free connection that leads to the node's present server. `undefined` if there is none. */
  take(): SimulatedLease | undefined {
    const at = this.#idle.findLastIndex(lease => this.#isCurrent(lease))
    if (at < 0) return undefined
    const [lease] = this.#idle.splice(at, 1)
    this.#inUse.add(lease!)
    return lease
  }

  /**
   * Calls back with a connection whose server is known: a free one, a new one, or the next one that another caller gives
   * back. Fails after `connectTimeoutMs`.
   */
  #acquire(callback: Waiting['callback']): Withdraw | undefined {
    if (this.#closed) {
      callback(new ConnectionLostError('the pool is closed'), undefined)
      return undefined
    }

    const withdraw = () => {
      waiting.timer.cancel()
      const at = this.#waiting.indexOf(waiting)
      if (at >= 0) this.#waiting.splice(at, 1)
    }

    const giveUp = () => {
      withdraw()
      callback(this.#timedOut(), undefined)
    }

    const waiting = { callback, timer: this.#options.clock.setTimer(giveUp, this.#options.connectTimeoutMs) }
    this.#waiting.push(waiting)
    this.#serve()
    return withdraw
  }

  #timedOut(): Error {
    return new PoolTimeoutError(`no connection to ${this.#options.node.id} in time`)
  }

  /** Closes all connections. Running statements may go on for at most `graceMs` milliseconds. */
  async close(graceMs: number): Promise<void> {
    this.#closed = true
    for (const waiting of this.#waiting.splice(0)) this.#fail(waiting, new ConnectionLostError('the pool is closed'))
    for (const lease of this.#idle.splice(0)) lease.connection.destroy()
    if (this.#inUse.size === 0) return
    await new Promise<void>(resolve => {
      const timer = this.#options.clock.setTimer(resolve, graceMs, { keepAlive: true })
      this.#onQuiet = () => {
        timer.cancel()
        resolve()
      }
    })
    for (const lease of this.#inUse) lease.connection.destroy()
  }

  #isCurrent({ connection, identity, role, writes }: SimulatedLease): boolean {
    const { node } = this.#options
    if (connection.broken !== undefined || identity.incarnation !== node.incarnation || role !== node.role) return false
    return writes === undefined || node.position.timeline === undefined || writes === node.position.timeline
  }

  /** Finds or opens connections for the waiting callers, up to the limit of connections. */
  #serve(): void {
    while (this.#waiting.length > this.#opening && !this.#closed) {
      const lease = this.take()
      if (lease !== undefined) {
        this.#hand(lease)
        continue
      }
      const known = this.#idle.pop()
      if (known === undefined && this.#inUse.size + this.#opening >= this.#options.maxConnections) return
      if (known?.connection.broken !== undefined) continue
      this.#opening++
      void this.#prepare(known).then(
        ready => {
          this.#opening--
          this.#inUse.add(ready)
          this.#hand(ready)
        },
        error => {
          this.#opening--
          const waiting = this.#waiting.shift()
          if (waiting !== undefined) this.#fail(waiting, error)
          this.#serve()
        },
      )
    }
  }

  /**
   * Asks the server behind a connection for its identity and role. Closes the connection if no answer comes in time.
   * `known`: a free connection to ask on. Default: opens a new one.
   */
  async #prepare(known: SimulatedLease | undefined): Promise<SimulatedLease> {
    const { clock, cluster, node, connectTimeoutMs, open } = this.#options
    const connection = known?.connection ?? open()
    const lease = known ?? new SimulatedLease(connection, cluster, this.#returnToPool)
    const timer = clock.setTimer(() => connection.destroy(`${node.id} did not answer in time`), connectTimeoutMs)
    try {
      await connection.opened
      const sentAt = clock.now()
      const row = await connection.request({ kind: 'check' })
      const identity = identityOf(row)
      const seen = observationOf(row, identity, sentAt, clock.now())
      lease.tag(identity, seen)
      cluster.observe(node, seen)
      return lease
    } catch (error) {
      connection.destroy()
      throw error
    } finally {
      timer.cancel()
    }
  }

  readonly #returnToPool = (lease: SimulatedLease, discard: boolean): void => {
    if (!this.#inUse.delete(lease)) throw new Error('a lease is released once')
    if (this.#inUse.size === 0) this.#onQuiet?.()
    if (discard || this.#closed) lease.connection.destroy()
    else if (lease.connection.broken === undefined) this.#idle.push(lease)
    this.#serve()
    this.turns.onGivenBack()
  }

  #hand(lease: SimulatedLease): void {
    const waiting = this.#waiting.shift()
    if (waiting === undefined) {
      lease.release()
      return
    }
    waiting.timer.cancel()
    waiting.callback(undefined, lease)
  }

  #fail({ callback, timer }: Waiting, error: unknown): void {
    timer.cancel()
    callback(error, undefined)
  }
}
