/**
 * Says whether the primary can take a read that leaves a sick replica.
 *
 * **The danger.** A team has replicas because the primary cannot carry every read. If all reads of a sick replica queued for
 * the primary, writes would wait behind them. Slow or old pages would become an outage.
 *
 * **The rule.** Such a read takes only a *free slot*. Without one it stays with the replica. A slot is free if:
 *
 * 1. The primary answers, and a rung of the read's ladder gives it a place there at once. So the user's limits hold, and
 *    no caller takes every place.
 * 2. A connection is free for the read, and another one for the next write. Places would not show that: writes and
 *    transactions use connections without a place. A pool of one connection cannot spare any. There a write waits for one
 *    read at most, as in `primary.ts`, and never for a transaction.
 *
 * **Why that is enough.** The read asks for its connection in the tick of this decision, so it never queues. While any
 * request waits for the pool, no connection is free, and no further read comes. A primary that slows down frees fewer
 * connections, and so gets fewer of these reads.
 *
 * A read that a hint or `on` has sent to replicas takes no slot. It may be a report that would harm the primary.
 */
import type { Rung, Situation } from './ladder.js'
import { usesPrimary } from './primary.js'
import type { ReadRequest } from './walk.js'

/** Without a pool size, as in the proxy, the primary counts as full at this many requests in progress. */
const SLOTS_WITHOUT_POOL = 32

/** The rung that gives this read a free slot on the primary. `undefined`: there is none. True only within this tick. */
export function rungWithFreeSlot({ ladder, staysOnReplicas, isUncounted }: ReadRequest, situation: Situation): Rung | undefined {
  const { primary } = situation.cluster
  if (staysOnReplicas || primary?.usable !== true) return undefined
  const size = primary.connectionsFor(undefined)
  const free = primary.freeConnections() ?? (size || SLOTS_WITHOUT_POOL) - primary.inFlight
  if (free < (size === 1 && !isUncounted ? 1 : 2)) return undefined
  const forPrimary = { ...situation, needsPrimary: true }
  return ladder.find(rung => usesPrimary(rung) && rung.step(forPrimary) === primary)
}
