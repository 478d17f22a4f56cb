/**
 * Says whether the primary can take a read that leaves a sick replica.
 *
 * **The danger.** A team has replicas because the primary cannot carry every read. If all reads of a sick replica queued for
 * the primary, writes would wait behind them. Slow or old pages would become an outage.
 *
 * **The rule.** Such a read takes only a *free slot*. Without one it stays with the replica. A slot is free if:
 *
 * 1. The primary answers, and a rung of the read's ladder gives it a slot there at once. So the user's limits hold, and
 *    no caller takes every slot.
 * 2. A connection is free for the read, and another one for the next write. Slots would not show that: writes and
 *    transactions use connections without a slot. A pool of one connection cannot spare any. There a write waits for one
 *    read at most, as in `primary.ts`, and never for a transaction.
 * 3. Moved reads use less than half of the pool. Otherwise long reports would leave all writes a single connection.
 *
 * **Why that is enough.** The read asks for its connection in the tick of this decision, so it never queues. While any
 * request waits for the pool, no connection is free, and no further read comes. A primary that slows down frees fewer
 * connections, and so gets fewer of these reads.
 *
 * A read that a hint or `on` has sent to replicas takes no free slot. It may be a report that would harm the primary.
 */
import { FairQueue, type Leave } from '../fairness/fair-queue.js'
import type { Node } from '../node/node.js'
import type { Clock, Timer } from '../support/clock.js'
import { inBackground } from '../support/in-background.js'
import type { Rung, Situation } from './ladder.js'
import { usesPrimary } from './primary.js'
import type { ReadRequest, Requester } from './walk.js'

/** Without a pool size, as in the proxy, the primary counts as full at this many requests in progress. */
const SLOTS_WITHOUT_POOL = 32
/** How often the waiting reads check whether they still need a slot. */
const RECHECK_MS = 250

const poolSizeOf = (primary: Node) => primary.connectionsFor(undefined) || SLOTS_WITHOUT_POOL
const maxMovedTo = (primary: Node) => Math.max(1, Math.floor(poolSizeOf(primary) / 2))

/** Counts the moved reads on the primary. These slots are a second limit, in addition to the router's (`primary.ts`). */
export class MovedSlots {
  readonly #clock: Clock
  readonly #queue: FairQueue
  #recheck: Timer | undefined
  /** The transactions on the primary, and those of them that hold a slot. A transaction may wait for another read. */
  #transactions = 0
  #movedTransactions = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#queue = new FairQueue(clock)
  }

  /** The rung that gives this read a free slot on the primary. `undefined`: there is none. True only within this tick. */
  rungWithFreeSlot({ ladder, staysOnReplicas, isUncounted }: ReadRequest, situation: Situation): Rung | undefined {
    const { primary } = situation.cluster
    if (staysOnReplicas || primary?.usable !== true || this.#queue.taken >= maxMovedTo(primary)) return undefined

    const size = poolSizeOf(primary)
    const free = primary.freeConnections() ?? size - primary.inFlight
    if (free < (size === 1 && !isUncounted ? 1 : 2)) return undefined

    const forPrimary = { ...situation, needsPrimary: true }
    return ladder.find(rung => usesPrimary(rung) && rung.step(forPrimary) === primary)
  }

  take(requester: Requester | undefined): Leave {
    return this.#queue.enter(requester ?? this)
  }

  /**
   * Waits for a slot, for a read whose request has moved before. Resolves to `undefined` after `budgetMs`.
   *
   * If transactions hold every slot or every connection, and each awaits another read of its request, no slot would ever
   * become free. So such reads may exceed the limit. So may a read whose slot `isNeeded` no longer: it frees the slot at once.
   */
  wait(
    requester: Requester,
    primary: Node,
    isNeeded: () => boolean,
    budgetMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Leave | undefined> {
    const hasRoom = (taken: number, own: number) => {
      if (taken < maxMovedTo(primary) || !isNeeded()) return true
      const mayDeadlock = taken <= this.#movedTransactions || (own === 0 && this.#transactions >= poolSizeOf(primary))
      return mayDeadlock && requester.primaryTransactions > 0
    }
    const waiting = this.#queue.wait(requester, hasRoom, budgetMs, signal)
    this.#recheckLater()
    return waiting
  }

  #recheckLater(): void {
    if (this.#queue.waitingCount === 0) return
    const recheck = () => {
      this.#recheck = undefined
      this.#queue.move()
      this.#recheckLater()
    }
    this.#recheck ??= inBackground(() => this.#clock.setTimer(recheck, RECHECK_MS))
  }

  /** Counts a transaction on the primary until the result is called. A moved transaction keeps its `slot` that long. */
  enterTransaction(requester: Requester | undefined, slot?: Leave): Leave {
    const count = (change: number) => {
      if (requester !== undefined) requester.primaryTransactions += change
      if (slot !== undefined) this.#movedTransactions += change
      this.#transactions += change
    }
    count(1)
    this.#queue.move()
    return () => {
      count(-1)
      slot?.()
    }
  }
}
