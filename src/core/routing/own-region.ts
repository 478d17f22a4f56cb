/** The deprecated option `region: 'own'` of the rungs `replica()` and `wait()`. */

import { NEAR_REPLICA } from '../cluster/target.js'
import type { Node } from '../node/node.js'
import { oneOf } from '../support/kinds.js'
import { opens } from './fence.js'
import type { Rung, Situation } from './ladder.js'
import { isReadable, pickReplica } from './pick-replica.js'

export interface PlaceOptions {
  /**
   * `own`: only replicas in the region of this process count. Without a configured region, the next rung is tried.
   * Default `any`.
   *
   * @deprecated Use `fastest()`, which prefers the own region by itself.
   */
  readonly region?: 'own' | 'any'
}

export const PLACE = oneOf('own', 'any')

/** Serves from a replica of the router's region that satisfies the fence. */
export function ownReplica(maxLagMs: number): Rung {
  return {
    name: 'replica',
    fenced: true,
    maxLagMs,
    step(situation) {
      const { region } = situation.cluster
      return region === undefined ? undefined : pickReplica(situation, situation.fence, { region, maxLagMs })
    },
  }
}

/** Waits for a replica of the router's region, but no longer than a read in another region would take. */
export function ownWait(longestMs: number): Rung {
  return {
    name: 'wait',
    fenced: true,
    step(situation) {
      const { cluster, fence, excluded, now } = situation
      if (fence.kind !== 'at' || cluster.region === undefined) return undefined
      const near = cluster.nodes.filter(node => isReadable(node, excluded) && node.region === cluster.region)
      for (const node of near) {
        const budgetMs = Math.min(longestMs, crossingMs(node, situation))
        const isInTime = cluster.expectedWaitMs(node, fence.lineage, fence.offset, now, fence.others) <= budgetMs
        if (isInTime) return { kind: 'wait', budgetMs, target: NEAR_REPLICA }
      }
      return near.length === 0 ? undefined : { kind: 'vain' }
    },
  }
}

/** How much longer than on `near` a read takes on the nearest node that can serve it now. Infinity if there is none. */
function crossingMs(near: Node, { cluster, fence, excluded }: Situation): number {
  const ready = cluster.nodes.filter(
    node => node.usable && !excluded?.has(node) && (node === cluster.primary || opens(fence, node)),
  )
  return Math.max(0, Math.min(...ready.map(node => node.latencyMs)) - near.latencyMs)
}
