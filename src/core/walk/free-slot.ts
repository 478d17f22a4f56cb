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
import type { Leave } from '../fairness/fair-queue.ts'
import type { Node } from '../node/node.ts'
import { type Rung, rulesOf, type Situation } from '../routing/ladder.ts'
import { usesPrimary } from '../routing/primary.ts'
import { isForReplicasOnly } from '../routing/replicas-only.ts'
import type { ReadRequest } from './walk.ts'

/** Without a pool size, as in the proxy, the primary counts as full at this many requests in progress. */
const SLOTS_WITHOUT_POOL = 32

const poolSizeOf = (primary: Node) => primary.connectionsFor() || SLOTS_WITHOUT_POOL
const maxMovedTo = (primary: Node) => Math.max(1, Math.floor(poolSizeOf(primary) / 2))

/** Counts the moved reads and transactions on the primary. The count limits which requests may leave; no read waits for it. */
export class MovedSlots {
  #taken = 0

  /** The rung that gives this read a free slot on the primary. `undefined`: there is none. True only within this tick. */
  rungWithFreeSlot(request: ReadRequest, situation: Situation): Rung | undefined {
    const { ladder, isUncounted } = request
    const { primary } = situation.cluster
    if (isForReplicasOnly(request) || primary?.usable !== true || this.#taken >= maxMovedTo(primary)) return undefined

    const size = poolSizeOf(primary)
    const free = primary.freeConnections() ?? size - primary.load.inFlight
    if (free < (size === 1 && !isUncounted ? 1 : 2)) return undefined

    const forPrimary = { ...situation, needsPrimary: true }
    return ladder.find(rung => usesPrimary(rung) && rulesOf(rung).step(forPrimary) === primary)
  }

  /** Counts a moved read until the result is first called. */
  take(): Leave {
    let isTaken = true
    this.#taken++
    return () => {
      if (isTaken) this.#taken--
      isTaken = false
    }
  }
}
