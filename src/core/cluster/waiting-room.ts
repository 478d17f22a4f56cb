/**
 * Holds reads that wait for replication, and writes whose acknowledgement waits for it. They wait in memory and hold
 * no connection. Ten thousand waits cause no more polls of the servers than one.
 *
 * There is one heap for each timeline and each {@link Target}, with the smallest offset on top.
 * So an answer of a node ends exactly the waits that it satisfies. After its wait, a read decides anew where to go: the
 * end of the wait is a hint, not a proof.
 */

import type { Node } from '../node/node.ts'
import type { PositionEntry } from '../position/position.ts'
import type { Clock } from '../time/clock.ts'
import type { Cluster } from './cluster.ts'
import { ANY_REPLICA, type Target } from './target.ts'
import { type Waiter, WaiterHeap } from './waiter-heap.ts'

/** How a wait ended. */
export type Woken = 'caught-up' | 'timed-out'

/** The waits for one target in one timeline. */
interface Queue {
  readonly key: string
  readonly timeline: string
  readonly target: Target
  readonly heap: WaiterHeap<Wait>
  /** No wait has a greater offset. */
  greatest: bigint
}

interface Wait extends Waiter {
  readonly queue: Queue
  readonly end: (how: Woken) => void
}

export interface WaitingRoomOptions {
  /** At most this many reads wait at once. Any further wait ends at once, as timed out. Default 100 000. */
  readonly maxWaiting?: number
}

export class WaitingRoom {
  readonly #queues = new Map<string, Queue>()
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #maxWaiting: number
  readonly #waits = new Set<Wait>()
  /**
   * Called when a read needs the positions of replicas soon. `Monitor` sets this function. It then polls the replicas
   * faster than usual.
   */
  onNeeded: () => void = () => {}
  /** Called with each position that replicas should get soon. `isAwaited`: a caller waits for it. `Executor` sets this function. */
  onWanted: (timeline: string, offset: bigint, isAwaited: boolean) => void = () => {}

  constructor(cluster: Cluster, clock: Clock, options: WaitingRoomOptions = {}) {
    this.#cluster = cluster
    this.#clock = clock
    this.#maxWaiting = options.maxWaiting ?? 100_000
    cluster.onChange(() => this.#wake())
  }

  get size(): number {
    return this.#waits.size
  }

  /** Whether the next answer of this replica may end a wait. Any answer ends one that is reached already. */
  needs(node: Node): boolean {
    for (const { timeline, target, greatest } of this.#queues.values()) {
      if (target.includes?.(node) === false) continue
      if (!node.position.hasApplied(timeline, greatest) || target.reached(this.#cluster, timeline, greatest)) return true
    }
    return false
  }

  /**
   * Waits until `target` has applied `timeline` up to `offset`, but at most `budgetMs`. Default target: any
   * usable replica. Rejects only when `signal` aborts. Does not check whether the offset is reached already: then the
   * wait ends with the next answer of a node.
   */
  wait(timeline: string, offset: bigint, budgetMs: number, signal?: AbortSignal, target: Target = ANY_REPLICA): Promise<Woken> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#waits.size >= this.#maxWaiting || budgetMs <= 0) return Promise.resolve('timed-out')

    this.onWanted(timeline, offset, true)
    return new Promise((resolve, reject) => {
      const end = (how: Woken) => {
        leave()
        resolve(how)
      }
      const onAbort = () => {
        leave()
        reject(signal?.reason)
      }
      const wait: Wait = { offset, index: -1, queue: this.#queueOf(target, timeline), end }
      wait.queue.heap.add(wait)
      const timer = this.#clock.setTimer(() => end('timed-out'), budgetMs, { keepAlive: true })
      const leave = () => {
        timer.cancel()
        signal?.removeEventListener('abort', onAbort)
        this.#leave(wait)
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#waits.add(wait)
      if (offset <= wait.queue.greatest) return
      wait.queue.greatest = offset
      this.onNeeded()
    })
  }

  /** As {@link wait}, for a position with several timelines. `entries` must not be empty. */
  waitForAll(entries: readonly PositionEntry[], budgetMs: number, signal?: AbortSignal, target = ANY_REPLICA): Promise<Woken> {
    const open =
      entries.length === 1 ? entries : entries.filter(each => !target.reached(this.#cluster, each.lineage, each.offset))
    const wait = ({ lineage, offset }: PositionEntry) => this.wait(lineage, offset, budgetMs, signal, target)
    if (open.length <= 1) return wait(open[0] ?? entries[0]!)
    return Promise.all(open.map(wait)).then(ends => (ends.includes('timed-out') ? 'timed-out' : 'caught-up'))
  }

  /**
   * Reports that the primary serves a read because no replica is known to have the user's write. The monitor then asks
   * the replicas soon, since the user will often read again. `missed`: the read's fence, if it is a position.
   */
  passedBy(missed?: PositionEntry): void {
    if (missed !== undefined) this.onWanted(missed.lineage, missed.offset, false)
    for (const node of this.#cluster.nodes) node.load.setMissed(node.role === 'replica')
    this.onNeeded()
  }

  /** Ends all waits, as timed out: their reads go on down their ladders. */
  close(): void {
    for (const { end } of [...this.#waits]) end('timed-out')
  }

  #queueOf(target: Target, timeline: string): Queue {
    const key = `${target.key} ${timeline}`
    const queue = this.#queues.get(key) ?? { key, timeline, target, heap: new WaiterHeap(), greatest: -1n }
    this.#queues.set(key, queue)
    return queue
  }

  #leave(wait: Wait): void {
    const { key, heap } = wait.queue
    heap.remove(wait)
    if (heap.size === 0) this.#queues.delete(key)
    this.#waits.delete(wait)
  }

  /**
   * Ends all waits whose offset is reached. In each heap it begins with the smallest offset, and stops at the first one
   * that is not reached. The greater ones are not reached either.
   */
  #wake(): void {
    for (const { timeline, target, heap } of this.#queues.values()) {
      for (let top = heap.top; top !== undefined && target.reached(this.#cluster, timeline, top.offset); top = heap.top)
        top.end('caught-up')
    }
  }
}
