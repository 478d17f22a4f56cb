/** How many slots the primary has for reads, and whose share a read uses. `primary.ts` has the reasons for slots. */

import type { Cluster } from '../cluster/cluster.js'
import type { Caller } from '../fairness/fair-queue.js'
import type { ReadRequest } from './walk.js'

const NOBODY = 'nobody in particular'

/** How many of the primary's connections may serve reads at the same time. One is left to writes, if there are several. */
export function connectionsForReads({ primary }: Cluster): number {
  return Math.max(1, (primary?.connectionsFor() || Number.POSITIVE_INFINITY) - 1)
}

export function callerOf({ by }: ReadRequest): Caller {
  return by?.caller ?? NOBODY
}

/**
 * With `latest` and no middleware, the reads without a session are those of all users. Half of the slots would then be half of a
 * plain pool's throughput, so they may use all. A session that waits still gets the next free slot, because it has fewer.
 */
export function hasOneCaller({ by, guarantee }: ReadRequest): boolean {
  return by !== undefined || guarantee !== 'latest'
}
