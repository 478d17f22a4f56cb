/** Counts the reads on the primary, and says whether one more may go there. `primary.ts` has the reasons for slots. */

import type { Cluster } from '../cluster/cluster.ts'
import { type Caller, FairQueue, type HasRoom, hasFairShare, type Leave } from '../fairness/fair-queue.ts'
import { isTokenless } from '../position/guarantee.ts'
import { limitsPrimary, usesPrimary } from '../routing/primary.ts'
import type { Clock } from '../time/clock.ts'
import type { ReadRequest } from './walk.ts'

const NOBODY = 'nobody in particular'

/** How many of the primary's connections may serve reads at the same time. One is left to writes, if there are several. */
export function connectionsForReads({ primary }: Cluster): number {
  return Math.max(1, (primary?.connectionsFor() || Number.POSITIVE_INFINITY) - 1)
}

export function callerOf({ by }: ReadRequest): Caller {
  return by?.caller ?? NOBODY
}

/**
 * Whether the read joins the queue of the primary's pool as it would in a plain pool, however many other reads are there.
 *
 * Without tokens, lag sends every read to the primary. A slot is held in the pool's queue too, so behind a backlog of writes
 * only a few reads would advance for each pass of that queue, and the others would starve.
 *
 * The exceptions are a ladder that limits the primary or goes on after it, the read pool, which has no writes in its queue, and a
 * stream, which may hold its connection until the application has made a write.
 */
export function queuesInPool({ guarantee, ladder, share, isStream }: ReadRequest): boolean {
  if (!isTokenless(guarantee) || typeof share === 'object' || isStream === true) return false
  const last = ladder.at(-1)
  return last !== undefined && usesPrimary(last) && !ladder.some(limitsPrimary)
}

export class PrimarySlots {
  readonly #cluster: Cluster
  readonly #limited: FairQueue
  /** For the reads that {@link queuesInPool}. Only a caller's own reads count against its share. */
  readonly #perCaller: FairQueue

  constructor(cluster: Cluster, clock: Clock) {
    this.#cluster = cluster
    this.#limited = new FairQueue(clock)
    this.#perCaller = new FairQueue(clock)
  }

  /** How many slots are taken of the kind that this read needs. */
  takenFor(inPool: boolean): number {
    return (inPool ? this.#perCaller : this.#limited).taken
  }

  /** How many of them belong to the read's caller. */
  ownOf(request: ReadRequest, inPool: boolean): number {
    const queue = inPool ? this.#perCaller : this.#limited
    return queue.taken === 0 || !hasOneCaller(request, inPool) ? 0 : queue.takenBy(callerOf(request))
  }

  /** Takes a slot at once, by no rule. */
  enter(request: ReadRequest): Leave {
    return (queuesInPool(request) ? this.#perCaller : this.#limited).enter(callerOf(request))
  }

  /** See `FairQueue.wait`. */
  wait(request: ReadRequest, maxInFlight: number, budgetMs: number, signal: AbortSignal): Promise<Leave | undefined> {
    const inPool = queuesInPool(request)
    const limit = Math.min(maxInFlight, connectionsForReads(this.#cluster))
    const hasRoom: HasRoom = (taken, own) => hasFairShare(inPool ? own : taken, hasOneCaller(request, inPool) ? own : 0, limit)
    return (inPool ? this.#perCaller : this.#limited).wait(callerOf(request), hasRoom, budgetMs, signal)
  }
}

/**
 * Without tokens and the middleware, the reads without a session are those of all users. Half of the slots would then be half of
 * a plain pool's throughput, so they may use all. A session that waits still gets the next free slot, because it has fewer.
 */
function hasOneCaller({ by, guarantee }: ReadRequest, inPool: boolean): boolean {
  return by?.caller !== undefined || (guarantee !== 'latest' && !inPool)
}
