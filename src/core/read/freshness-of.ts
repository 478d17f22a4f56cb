/** Rates one read for `session.freshness`. */

import type { Freshness } from '../../modes/sessions/session/freshness.ts'
import type { Outcome } from '../events/outcome.ts'
import { Position } from '../position/position.ts'
import { entriesOf, type Fence } from '../routing/fence.ts'
import { SESSION_CACHE } from '../walk/outcome-of.ts'
import type { ReadNeeds } from './read-needs.ts'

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
