/** The rung `sticky()`: after a write, the session reads from the node that took the write. */

import { type Fence, opens } from '../../core/routing/fence.ts'
import { defineRung, type Rung, type Situation } from '../../core/routing/ladder.ts'
import { isReadable, pickReplica } from '../../core/routing/pick-replica.ts'
import { hasRoomOnPrimary, usablePrimary } from '../../core/routing/primary.ts'
import { number, oneOf } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'

export interface StickyOptions {
  /**
   * `node`: read from the server that accepted the write. `region`: read from any server in its region that has applied the
   * write. Default `node`.
   */
  readonly to?: 'node' | 'region'
  /**
   * The largest fraction of this database's reads that `sticky` sends to the primary. Further reads try the next rung.
   * Default 0.5.
   */
  readonly maxShare?: number
  /** While this many of the database's reads are in flight on the primary, further reads try the next rung. Default 64. */
  readonly maxInFlight?: number
}

const STICKY_OPTIONS: Kinds<StickyOptions> = {
  to: oneOf('node', 'region'),
  maxShare: number({ min: 0 }),
  maxInFlight: number({ min: 1 }),
}

/**
 * After a write, keeps the session's reads on the server (or in the region) that accepted the write. This ends when every
 * replica that could serve the session has applied the write, not after a fixed time.
 *
 * This needs no state in the process, because the token's position identifies a timeline, and therefore the server that
 * writes it. It also works in a new tab, device or process. After a promotion that preserved the write, the position leads to
 * the new primary.
 *
 * It is not enough that one replica has the write: later reads may go to any other replica.
 */
export function sticky(options: StickyOptions = {}): Rung {
  checkOptions('sticky()', options, STICKY_OPTIONS)
  const { to = 'node', maxShare = 0.5, maxInFlight = 64 } = options
  return defineRung({
    name: 'sticky',
    fenced: true,
    pins: true,
    ...(to === 'node' && { fallback: true }),
    step(situation) {
      const { fence } = situation
      if (fence.kind !== 'at' || allReplicasHave(situation, fence)) return undefined
      const region = situation.cluster.primary?.region
      const near = to === 'region' && region !== undefined ? pickReplica(situation, fence, { region }) : undefined
      if (near !== undefined && !near.balanced) return near
      if (situation.pinShare >= maxShare || !hasRoomOnPrimary(situation, maxInFlight)) return undefined
      return usablePrimary(situation)
    },
  })
}

/**
 * Whether every replica that could serve this session satisfies the fence. Only those of the router's own region
 * count, if there are any.
 */
function allReplicasHave({ cluster, excluded }: Situation, fence: Fence): boolean {
  const replicas = cluster.nodes.filter(node => isReadable(node, excluded) && !node.balanced)
  const near = cluster.region === undefined ? [] : replicas.filter(node => node.region === cluster.region)
  return (near.length > 0 ? near : replicas).every(node => opens(fence, node))
}
