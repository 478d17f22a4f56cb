/**
 * Decides when a read leaves an overloaded replica. `moves.ts` finds a server that has room now.
 *
 * **The rules.**
 *
 * 1. A read leaves when it has waited a second for one of the replica's connections. The time in which the queue shrinks
 *    quickly does not count: that is a burst, and it will soon be over. Nor does the time in which the first
 *    connections open.
 * 2. That wait proves an overload. For the next two seconds, a read that finds the pool full leaves without waiting. Only
 *    another wait renews the proof, though a brief one is enough. A full pool does not: a healthy replica's may always be full.
 *    An idle pool ends the overload at once.
 * 3. The proxy's reads queue in the application's pool, where the proxy cannot see them. So it times its reads instead
 *    (`node/read-times.ts`). The library times nothing.
 *
 * **Why this cannot overload the primary.** A time-out that sends the read down its ladder would move the whole queue in
 * front of the writes. Here a read keeps its place in the replica's queue until it has a free slot (`free-slot.ts`), and
 * changes over within one tick. So it never queues for the primary, and the replica keeps all the reads that it has room for.
 *
 * For the same reason, a read outwaits the default limit for connecting, as it would in a plain pool. That does not depend on
 * the ladder, because a limit for the primary says nothing about a replica. The wait ends in two cases:
 *
 * - The application has set a timeout: one for connections, or `turnMs`, with which it sheds load. A report then tries the
 *   other replicas, and gets the timeout's error rather than the primary (`read/read-failures.ts`).
 * - The queue stands still, because transactions that wait for this read may hold all connections. A report must not move to the
 *   primary just because other reports are slow, so it stays as long as any single read is running there.
 */

import { inBackground } from '../context/in-background.ts'
import type { Node } from '../node/node.ts'
import type { StatementKey } from '../node/read-times.ts'
import { rulesOf } from '../routing/ladder.ts'
import { usesPrimary } from '../routing/primary.ts'
import { isForReplicasOnly, type ReadPlacement } from '../routing/replicas-only.ts'
import type { Clock, Timer } from '../time/clock.ts'

/** A queue ages in steps. So a blocked event loop counts as one step, however long it is. */
const STEP_MS = 100
const PATIENCE_STEPS = 10
/** A read arrives between two steps, so this is a wait of at least 200 ms. */
const OVERLOADED_PATIENCE_STEPS = 3
/** For this long after a wait has proven an overload, reads skip the replica's queue. */
const SKIP_QUEUE_MS = 2_000
/** A queue that forms this soon after the proof belongs to the same overload. */
const SAME_OVERLOAD_MS = SKIP_QUEUE_MS + 1_000
/** A smaller pool is sometimes idle by chance, even during an overload. */
const MIN_IDLE_CONNECTIONS = 4
/** A queue that loses this share of its reads in each step is gone in two seconds. */
const BURST_SHARE = 0.05
/** A search ends after so many reads that find no room. Not after one: its ladder or its caller may be the cause. */
const MAX_MISSES = 16
/** An overload after this long a pause is logged as a new one. */
const QUIET_MS = 300_000

/** Moves a waiting read if another server has room for it, and returns whether it has. */
type TryMove = () => boolean

/** What is known of the connections that are in use. */
interface Connections {
  isUsed(replica: Node): boolean
  /** The single reads, which end without waiting for the application. */
  readsOn(replica: Node): readonly unknown[]
}

interface Queue {
  /** The oldest read is first. Each has the queue's age at its arrival. */
  readonly reads: Map<TryMove, number>
  readonly connections: Connections
  age: number
  lastSize: number
  patience: number
}

export class Overload {
  warn: (message: string) => void = () => {}
  readonly #clock: Clock
  readonly #queues = new Map<Node, Queue>()
  readonly #seenAt = new WeakMap<Node, number>()
  /** Like `#seenAt`, which serves the log, but forgotten when the replica recovers. */
  readonly #provenAt = new WeakMap<Node, number>()
  /** When a read last got a connection for which it had queued. */
  readonly #advancedAt = new WeakMap<Node, number>()
  #timer: Timer | undefined
  #skipTimer: Timer | undefined
  #isMoving = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Follows a read that waits for a connection to `replica`, and may leave. Call the result when the wait ends. */
  watch(replica: Node, tryMove: TryMove, connections: Connections): () => void {
    const queue: Queue = this.#queues.get(replica) ?? {
      reads: new Map(),
      connections,
      age: 0,
      lastSize: 0,
      patience: this.#wasProvenWithin(replica, SAME_OVERLOAD_MS) ? OVERLOADED_PATIENCE_STEPS : PATIENCE_STEPS,
    }
    this.#queues.set(replica, queue)
    queue.reads.set(tryMove, queue.age)
    this.#timer ??= inBackground(() => this.#clock.setTimer(this.#step, STEP_MS))
    if (this.#wasProvenWithin(replica, SKIP_QUEUE_MS)) this.#skipQueueSoon()
    return () => void queue.reads.delete(tryMove)
  }

  /** Call it when a read that found the pool full has got its connection, whether or not it was watched. */
  noteAdvance(replica: Node): void {
    this.#advancedAt.set(replica, this.#clock.now())
  }

  /** Call it before a read is sent to `replica`. */
  endIfIdle(replica: Node): void {
    if (replica.load.inFlight > 0 || !this.#provenAt.has(replica)) return
    if ((replica.freeConnections() ?? 0) < MIN_IDLE_CONNECTIONS) return
    this.#provenAt.delete(replica)
    this.#queues.delete(replica)
  }

  /** Whether a queued read asks `replica` again, which has been busy since `requestedAt`. A quick refusal is final. */
  shouldRetry(replica: Node, requestedAt: number, read: ReadPlacement, connections: Connections): boolean {
    const isForReplicas = isForReplicasOnly(read)
    const primaryRung = isForReplicas ? undefined : read.ladder.findLast(usesPrimary)
    const shedsLoad = primaryRung !== undefined && rulesOf(primaryRung).hasOwnTurnMs === true
    if (replica.waitLimitMs !== undefined || shedsLoad) return false

    const isBehindReads = isForReplicas && connections.readsOn(replica).length > 0
    const advancedAt = isBehindReads ? this.#clock.now() : (this.#advancedAt.get(replica) ?? requestedAt)
    return advancedAt - requestedAt > PATIENCE_STEPS * STEP_MS
  }

  /** Whether the application's timeout has ended a wait, begun at `requestedAt`, in a queue that does not stand still. */
  hasTimedOutInTurn(replica: Node, requestedAt: number, connections: Connections): boolean {
    // Half of the limit tells a timeout from a quick refusal, even if the driver's timer fires early.
    const hasTimedOut = replica.waitLimitMs !== undefined && this.#clock.now() - requestedAt > replica.waitLimitMs / 2
    const hasAdvanced = (this.#advancedAt.get(replica) ?? requestedAt) > requestedAt
    return hasTimedOut && (hasAdvanced || connections.readsOn(replica).length > 0)
  }

  /** Times a read that is sent to `node` now. `left`: the overloaded replica that it has left. Call the result at its end. */
  time(statement: StatementKey, node: Node, left: Node | undefined): () => void {
    const sentAt = this.#clock.now()
    return () => {
      const now = this.#clock.now()
      // Distance is not overload.
      if (node.role === 'replica') node.readTimes.note(statement, now - sentAt - node.health.latencyMs, now)
      if (left?.readTimes.noteMoved(statement, now - sentAt, now)) this.#noteOverload(left)
    }
  }

  /** Offers room to the reads that have waited long enough. Call it when a moved read has given its room back. */
  moveOverdue(): void {
    if (this.#isMoving) return
    this.#isMoving = true
    try {
      for (const [replica, queue] of this.#queues) this.#moveFrom(replica, queue)
    } finally {
      this.#isMoving = false
    }
  }

  /**
   * Not within this tick, so that a page's parallel reads all get a place in the queue. Once one of them has left, any
   * further reads must follow it (`moves.ts`), and would all queue for the primary.
   */
  #skipQueueSoon(): void {
    const skip = () => {
      this.#skipTimer = undefined
      this.moveOverdue()
    }
    this.#skipTimer ??= inBackground(() => this.#clock.setTimer(skip, 0))
  }

  #moveFrom(replica: Node, queue: Queue): void {
    let misses = 0
    for (const [tryMove, since] of queue.reads) {
      const isOverdue = queue.age - since >= queue.patience
      if (!isOverdue && !this.#wasProvenWithin(replica, SKIP_QUEUE_MS)) return

      if (tryMove()) {
        queue.reads.delete(tryMove)
        queue.lastSize--
        queue.patience = OVERLOADED_PATIENCE_STEPS
        if (isOverdue) this.#noteOverload(replica)
      } else if (++misses === MAX_MISSES) return
    }
  }

  readonly #step = (): void => {
    for (const [replica, queue] of this.#queues) {
      const { size } = queue.reads
      if (size === 0) this.#queues.delete(replica)
      else if (size > queue.lastSize * (1 - BURST_SHARE) && queue.connections.isUsed(replica)) queue.age++
      queue.lastSize = size
    }
    this.#timer = this.#queues.size === 0 ? undefined : this.#clock.setTimer(this.#step, STEP_MS)
    this.moveOverdue()
  }

  #wasProvenWithin(replica: Node, ms: number): boolean {
    const provenAt = this.#provenAt.get(replica)
    return provenAt !== undefined && this.#clock.now() - provenAt < ms
  }

  #noteOverload(replica: Node): void {
    const now = this.#clock.now()
    const seenAt = this.#seenAt.get(replica) ?? Number.NEGATIVE_INFINITY
    this.#seenAt.set(replica, now)
    this.#provenAt.set(replica, now)
    if (now - seenAt < QUIET_MS) return
    this.warn(
      `${replica.id} is overloaded: its reads are slow, or wait for a connection. Other servers take them while they have spare capacity. Look for heavy queries on it, or add a replica.`,
    )
  }
}
