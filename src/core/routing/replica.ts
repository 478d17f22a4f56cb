/** The rung `replica()`: reads from a replica that has the session's writes. */

import { lagLimitsFor } from '../node/lag-limits.ts'
import { number } from '../support/kinds.ts'
import { checkOptions, type Kinds } from '../support/options.ts'
import { defineRung, type Rung } from './ladder.ts'
import { pickReplica } from './pick-replica.ts'

export interface ReplicaOptions {
  /**
   * The replication lag, in milliseconds, above which a replica counts as too stale. Such a replica serves only if all
   * others are too stale as well and the primary has no free slot. The freshest one then serves, and the outcome has
   * `tooOld: true`. Default: too stale after 10 000, and the primary takes over reads after 30 000.
   */
  readonly maxLagMs?: number
}

export const REPLICA_OPTIONS: Kinds<ReplicaOptions> = { maxLagMs: number({ min: 0 }) }

/**
 * Serves from a replica that satisfies the fence. Among several it prefers, in this order:
 *
 * 1. one in this process's region
 * 2. the one that has served the same session or client last
 * 3. the one with the fewest reads in progress, relative to its weight
 * 4. the nearest by measured round trip
 *
 * Replicas that are equal in all four take turns.
 */
export function replica(options: ReplicaOptions = {}): Rung {
  checkOptions('replica()', options, REPLICA_OPTIONS)
  const { maxLagMs, stuckMs } = lagLimitsFor(options.maxLagMs)
  return defineRung({
    name: 'replica',
    fenced: true,
    maxLagMs,
    stuckMs,
    step: situation => pickReplica(situation, situation.fence, { maxLagMs }),
  })
}
