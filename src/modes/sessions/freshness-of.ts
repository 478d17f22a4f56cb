/** Rates one read for `session.freshness`. */

import type { Outcome } from '../../core/events/outcome.ts'
import { Position } from '../../core/position/position.ts'
import { entriesOf, type Fence } from '../../core/routing/fence.ts'
import type { ReadNeeds } from '../../core/seam/read-needs.ts'
import { SESSION_CACHE } from '../../core/walk/outcome-of.ts'
import type { Freshness } from './state/freshness.ts'

/**
 * The outcome alone is not enough. It also says `eventual` if the read has opted out, or if `stale()` has chosen a replica that
 * had the user's writes anyway. `applied` is the server's position from before the read.
 */
export function freshnessOf(outcome: Outcome, needs: ReadNeeds, fence: Fence, applied?: Position): Freshness {
  if (outcome.possiblyLost) return 'possibly-lost'

  const gotLess = outcome.guarantee === 'eventual' && !needs.isOptOut
  const hasDroppedFence = needs.guarantee === 'eventual'
  if (gotLess && (hasDroppedFence || !includesOwnWrites(applied, fence))) return 'stale'

  return outcome.node === SESSION_CACHE ? 'cached' : 'fresh'
}

function includesOwnWrites(applied: Position | undefined, fence: Fence): boolean {
  const isIncomplete = fence.lacksAbroad || fence.floor === 'dropped' || fence.incarnations !== undefined
  if (isIncomplete) return false

  return fence.kind === 'at' ? applied?.includes(Position.of(entriesOf(fence))) === true : fence.kind === 'none'
}
