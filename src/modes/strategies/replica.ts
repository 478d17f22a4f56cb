/** The rung `replica()`: reads from a replica that has the session's writes. */

import { lagLimitsFor } from '../../core/node/lag-limits.ts'
import { defineRung, type Rung } from '../../core/routing/ladder.ts'
import { pickReplica, REPLICA_OPTIONS, type ReplicaOptions } from '../../core/routing/pick-replica.ts'
import { checkOptions } from '../../core/support/options.ts'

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
