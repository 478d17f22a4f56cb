/**
 * Lets quick reads share connections. Their statements are pipelined, each as a request of its own. So a statement
 * that fails does not affect the others. Reads share in two situations:
 *
 * - **More reads than connections.** After a wait for a lagging replica, thousands of reads come due at once. A pool
 *   would leave each connection idle for a round trip between two reads.
 * - **Several reads in one turn of the event loop.** In a busy process, writing to sockets costs more than the rest
 *   of a read. So these reads go out in one write at the end of the turn. That delays no answer, since no answer is
 *   read before then. A read goes out at once if the process has no other statement on any server.
 *
 * A shared read may have to wait for the reads before it. That is kept short:
 *
 * - Only a few reads share a connection, and none while a caller waits for a connection of his own. Otherwise
 *   transactions would starve.
 * - Only statements that have proved quick share. While there are free connections, a statement must be as quick as
 *   Tidemark's question for the position. That is as quick as a statement can be on this server.
 * - Only reads of one text share, since they want the same locks. With different texts there could be a deadlock that
 *   no server sees. Read A waits for a lock. Read B is behind A on the connection. The transaction that holds the
 *   lock waits for the result of B.
 */
import { setImmediate } from 'node:timers'
import { LRUCache } from 'lru-cache'
import type { Cluster } from '../../../core/cluster/cluster.js'
import { inFlightOn, type Node, type QuickKind } from '../../../core/cluster/node.js'
import type { Clock } from '../../../core/support/clock.js'
import { batchWrites } from '../driver/driver.js'
import type { Connections } from './connections.js'
import type { Lease, LeaseCallback, PooledLease } from './lease.js'

const MAX_SHARING = 16
/**
 * A shared connection takes reads from the queue only when at most this many reads are left on it. So several new
 * reads go out in one write.
 */
const REFILL_AT = 8
/** At most this many reads of one turn of the event loop share a connection while other connections are free. */
const MAX_TOGETHER = 8
const QUICK_MS = 5
const MAX_TEXTS = 2_000
const MAX_QUEUED = 100_000
const SMOOTHING = 0.2

/** Remembers how long the statements of each text take. Bounded, so that unique texts cannot fill the memory. */
export class StatementTimes {
  readonly #kinds = new LRUCache<string, { tookMs: number }>({ max: MAX_TEXTS })

  /** Returns how long statements of this text take, if they are quick. `undefined` if they are slow, or have never run. */
  quick(text: string): QuickKind | undefined {
    const kind = this.#kinds.get(text)
    return kind !== undefined && kind.tookMs < QUICK_MS ? kind : undefined
  }

  note(text: string, ms: number): void {
    const kind = this.#kinds.get(text)
    if (kind === undefined) this.#kinds.set(text, { tookMs: ms })
    else kind.tookMs += SMOOTHING * (ms - kind.tookMs)
  }
}

/** A connection that is shared by reads with the same text. */
class Lane {
  readonly lease: PooledLease
  readonly kind: QuickKind
  /** Whether more reads may join the connection. That ends with this turn of the event loop. */
  takesMore = false
  sharing = 0
  spoiled = false
  /** When the previous statement was answered. The next one has been running only since then. */
  freeAt = Number.NEGATIVE_INFINITY
  constructor(lease: PooledLease, kind: QuickKind) {
    this.lease = lease
    this.kind = kind
  }
}

export class ReadLanes {
  readonly #node: Node
  readonly #cluster: Cluster
  readonly #connections: Connections
  readonly #clock: Clock
  readonly #timeoutMs: number
  #lanes: Lane[] = []
  /** Waiting reads, in the order of their arrival. Each leaves at its deadline at the latest. */
  readonly #queue = new Map<LeaseCallback, QuickKind>()
  /**
   * How many connections run a single quick read. If other reads are queued when such a read ends, they share its
   * connection.
   */
  #lent = 0
  /** How many connections were requested from the pool and have not come yet. */
  #opening = 0

  constructor(node: Node, cluster: Cluster, connections: Connections, clock: Clock, timeoutMs: number) {
    this.#node = node
    this.#cluster = cluster
    this.#connections = connections
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  /**
   * Returns a connection for one quick read at once, if one is free. Other reads of this turn of the event loop may
   * share it.
   */
  take(quick: QuickKind): Lease | undefined {
    // The count includes this read.
    const isAlone = inFlightOn(this.#cluster.nodes) <= 1
    const mayGather = !isAlone && quick.tookMs <= this.#node.latencyMs && this.#queue.size === 0
    const open = mayGather ? this.#openLane(quick) : undefined
    const lease = open === undefined ? this.#connections.take() : open.lease
    if (lease === undefined || !mayGather || lease.connection.pipeline !== true) return lease && this.#lend(lease)
    const lane = open ?? this.#startLane(lease, quick)
    // Until the turn is over, routers send further reads of this text to this server. So only one server has to wake
    // up for them.
    this.#node.gathers = lane.sharing + 1 < MAX_TOGETHER ? quick : undefined
    return this.#join(lane)
  }

  #openLane(kind: QuickKind): Lane | undefined {
    for (const lane of this.#lanes) {
      if (lane.takesMore && lane.sharing < MAX_TOGETHER && this.#mayJoin(lane, kind)) return lane
    }
    return undefined
  }

  #startLane(lease: PooledLease, kind: QuickKind): Lane {
    const lane = new Lane(lease, kind)
    this.#lanes.push(lane)
    lane.takesMore = true
    batchWrites(lease.connection, () => {
      lane.takesMore = false
      if (this.#node.gathers === kind) this.#node.gathers = undefined
    })
    return lane
  }

  /** Calls back with a connection for one quick read. While connections are free, the read has one to itself. */
  acquire(quick: QuickKind, callback: LeaseCallback): void {
    const free = this.#connections.freeCount > 0
    // If reads are queued, a new one queues behind them. If it joined a lane, the lane might never get down to
    // REFILL_AT for them.
    const lane = free || this.#queue.size > 0 ? undefined : this.#leastShared(quick)
    if (lane !== undefined) callback(undefined, this.#join(lane))
    else if (free || this.#othersWait || this.#lanes.length + this.#opening + this.#lent === 0) this.#open(callback)
    else if (this.#queue.size < MAX_QUEUED) this.#enqueue(quick, callback)
    else callback(new Error('timeout exceeded when trying to connect: too many reads are queued'), undefined)
  }

  #open(callback: LeaseCallback): void {
    this.#opening++
    this.#connections.acquire((error, lease) => {
      this.#opening--
      callback(error, lease && this.#lend(lease))
      if (lease === undefined) this.#restartQueue()
    })
  }

  #lend(lease: PooledLease): Lease {
    this.#lent++
    lease.returnTo = this.#onReturn
    return lease
  }

  readonly #onReturn = (lease: PooledLease, discard: boolean): void => {
    this.#lent--
    lease.returnTo = this.#connections.giveBack
    this.#reuse(lease, discard)
  }

  /**
   * Uses a free connection for queued reads: for the first one, and for others with the same text. If no read is
   * queued, gives the connection back.
   */
  #reuse(lease: PooledLease, discard: boolean): void {
    const [first] = this.#queue
    if (!discard && first !== undefined && !this.#othersWait) {
      const lane = new Lane(lease, first[1])
      this.#lanes.push(lane)
      this.#serveQueue(lane)
      if (lane.sharing > 0) return
      this.#lanes = this.#lanes.filter(other => other !== lane)
    }
    lease.release(discard)
    this.#restartQueue()
  }

  /** Whether callers wait for a connection of their own. */
  get #othersWait(): boolean {
    return this.#connections.pool.waitingCount > this.#opening
  }

  #leastShared(kind: QuickKind): Lane | undefined {
    let best: Lane | undefined
    for (const lane of this.#lanes) {
      if (this.#mayJoin(lane, kind) && (best === undefined || lane.sharing < best.sharing)) best = lane
    }
    return best
  }

  #mayJoin(lane: Lane, kind: QuickKind): boolean {
    const { sharing, spoiled, lease } = lane
    return (
      lane.kind === kind &&
      sharing < MAX_SHARING &&
      !spoiled &&
      !this.#othersWait &&
      this.#connections.isCurrent(lease) &&
      lease.connection.pipeline === true
    )
  }

  #join(lane: Lane): Lease {
    const { lease } = lane
    const { connection, identity, searchPath, incarnation, writes, questions, pooler } = lease
    const sentAt = this.#clock.now()
    lane.sharing++
    return {
      connection,
      identity,
      searchPath,
      incarnation,
      writes,
      questions,
      pooler,
      renew: () => lease.renew(),
      // Reads that share a connection use no state, and are never given the connection as their own.
      uses() {},
      lend() {},
      release: discard => this.#leave(lane, discard === true),
      tookMs: () => {
        const now = this.#clock.now()
        const tookMs = now - Math.max(sentAt, lane.freeAt)
        lane.freeAt = now
        return tookMs
      },
    }
  }

  #leave(lane: Lane, discard: boolean): void {
    lane.sharing--
    lane.spoiled ||= discard
    this.#serveQueue(lane)
    if (lane.sharing > 0) return
    // A read that could not be sent may leave before the turn is over. The next user has the connection alone.
    this.#lanes = this.#lanes.filter(other => other !== lane)
    this.#reuse(lane.lease, lane.spoiled)
  }

  /** If no connection is left to serve the queue, opens one for the first read. The others follow on it. */
  #restartQueue(): void {
    if (this.#lanes.length + this.#opening + this.#lent > 0) return
    const [first] = this.#queue.keys()
    if (first === undefined) return
    this.#queue.delete(first)
    this.#opening++
    // Connect in the next turn of the event loop. Otherwise attempts that fail at once would recurse through the whole queue.
    setImmediate(() => {
      this.#opening--
      this.#open(first)
    })
  }

  /**
   * Sends queued reads on this shared connection, in their order. Stops at the first read with another text. That
   * read gets the next free connection.
   */
  #serveQueue(lane: Lane): void {
    if (this.#queue.size === 0 || lane.sharing > REFILL_AT) return
    let isBatched = false
    for (const [waiting, kind] of this.#queue) {
      if (!this.#mayJoin(lane, kind)) return
      if (!isBatched) batchWrites(lane.lease.connection)
      isBatched = true
      this.#queue.delete(waiting)
      waiting(undefined, this.#join(lane))
    }
  }

  #enqueue(kind: QuickKind, callback: LeaseCallback): void {
    const timer = this.#clock.setTimer(
      () => {
        if (this.#queue.delete(waiting)) callback(new Error('timeout exceeded when trying to connect'), undefined)
      },
      this.#timeoutMs,
      { keepAlive: true },
    )
    const waiting: LeaseCallback = (error, lease) => {
      timer.cancel()
      callback(error, lease)
    }
    this.#queue.set(waiting, kind)
  }
}
