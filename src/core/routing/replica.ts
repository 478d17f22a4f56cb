/** The rung `replica()`: reads from a replica that has the session's writes. */

import { lagLimitsFor } from '../node/lag-limits.js'
import { number } from '../support/kinds.js'
import { checkOptions, type Kinds } from '../support/options.js'
import type { Rung } from './ladder.js'
import { ownReplica, PLACE, type PlaceOptions } from './own-region.js'
import { pickReplica } from './pick-replica.js'

export interface ReplicaOptions {
  /**
   * A replica is too old when it lacks a write that was made longer ago than this. It serves only when all
   * other replicas are too old as well, and the ladder has no free slot on the primary. Then the freshest one serves, and
   * the outcome has `tooOld: true`. Milliseconds. By default a replica is too old after 10 000, and the primary helps out
   * after 30 000.
   */
  readonly maxLagMs?: number
}

export const REPLICA_OPTIONS: Kinds<ReplicaOptions> = { maxLagMs: number({ min: 0 }) }

/**
 * Serves from a replica that satisfies the fence. Among several it prefers, in this order:
 *
 * 1. one in the router's own region
 * 2. the one that has served the same session or client last
 * 3. the one with the fewest reads in progress, relative to its weight
 * 4. the nearest by measured round trip
 *
 * Replicas that are equal in all four take turns.
 */
export function replica(options: ReplicaOptions & PlaceOptions = {}): Rung {
  checkOptions('replica()', options, { ...REPLICA_OPTIONS, region: PLACE })
  const { maxLagMs, stuckMs } = lagLimitsFor(options.maxLagMs)
  if (options.region === 'own') return { ...ownReplica(maxLagMs), stuckMs }
  return {
    name: 'replica',
    fenced: true,
    maxLagMs,
    stuckMs,
    step: situation => pickReplica(situation, situation.fence, { maxLagMs }),
  }
}
