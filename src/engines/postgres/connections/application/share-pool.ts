import type pg from 'pg'
import { PoolShares } from '../../../../core/fairness/pool-shares.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'

/** For a pool that replaces two, whose size then follows the node's role. The driver reads `max` anew for each request. */
export function sharePool({ options }: pg.Pool, node: Node, clock: Clock): PoolShares {
  const shares = new PoolShares(clock, node, Number(options.max))
  Object.defineProperty(options, 'max', {
    get: () => shares.max + shares.spareCount,
    set(max: unknown) {
      shares.max = Number(max)
    },
  })
  return shares
}
