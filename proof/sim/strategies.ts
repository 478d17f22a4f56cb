/** Creates rungs, ladders and write policies from their plans. */

import { fastest } from '../../src/core/routing/fastest.ts'
import type { Ladder, Rung } from '../../src/core/routing/ladder.ts'
import { primary } from '../../src/core/routing/primary.ts'
import type { WritePolicy } from '../../src/core/seam/write-policy.ts'
import { quorum } from '../../src/modes/quorum/quorum.ts'
import { sessionCache } from '../../src/modes/session-cache/session-cache.ts'
import { appliedOn } from '../../src/modes/strategies/applied-on.ts'
import { notReady, stale } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { sticky } from '../../src/modes/strategies/sticky.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import type { Random } from './random.ts'
import type { PolicyPlan, RungPlan } from './schedule.ts'

export function ladderOf(plans: readonly RungPlan[]): Ladder {
  return plans.map(rungOf)
}

export function policyOf({ where, timeoutMs, onTimeout }: PolicyPlan): WritePolicy {
  return where === 'quorum' ? quorum('majority', { timeoutMs, onTimeout }) : appliedOn(where, { timeoutMs, onTimeout })
}

function rungOf(plan: RungPlan): Rung {
  switch (plan.rung) {
    case 'fastest':
      return fastest({ maxInFlight: plan.maxInFlight, turnMs: plan.turnMs, maxLagMs: plan.maxLagMs })
    case 'replica':
      return replica({ maxLagMs: plan.maxLagMs })
    case 'wait':
      return wait({ budgetMs: plan.budgetMs })
    case 'primary':
      return primary({ maxInFlight: plan.maxInFlight, turnMs: plan.turnMs })
    case 'sticky':
      return sticky({ to: plan.to, maxShare: plan.maxShare })
    case 'quorum':
      return quorum('majority', { timeoutMs: 300 })
    case 'sessionCache':
      return sessionCache({ ttlMs: plan.ttlMs })
    case 'stale':
      return stale({ maxLagMs: plan.maxLagMs })
    case 'notReady':
      return notReady()
  }
}

/**
 * Draws two to five rungs in any order, even if the combination makes no sense. `quorums`: the ladder may have quorum rungs. They
 * work only if quorums also acknowledge the writes.
 */
export function drawLadder(random: Random, quorums: boolean): readonly RungPlan[] {
  // Defects of a pin show only if the rungs below it have no fence.
  if (random.chance(0.15)) return PINNED_OR_STALE
  const rungs = random.some(RUNGS, random.int(1, 4)).filter(rung => quorums || rung !== 'quorum')
  const plans = rungs.map(rung => drawRung(rung, random))
  // Without the primary as its last rung, a ladder often cannot serve a read. So such ladders are rare.
  const last = random.weighted({ primary: 80, notReady: 10, nothing: 10 })
  if (last === 'nothing') return plans
  return [...plans, last === 'primary' ? drawRung(last, random) : { rung: last }]
}

const PINNED_OR_STALE: readonly RungPlan[] = [
  { rung: 'sticky', to: 'node', maxShare: 1 },
  { rung: 'stale', maxLagMs: 60_000 },
  { rung: 'primary', maxInFlight: 64, turnMs: 10_000 },
]

const RUNGS = ['replica', 'wait', 'primary', 'sticky', 'quorum', 'sessionCache', 'stale'] as const

function drawRung(rung: (typeof RUNGS)[number], random: Random): RungPlan {
  switch (rung) {
    case 'replica':
      return { rung, maxLagMs: random.chance(0.4) ? 50 : 10_000 }
    case 'wait': {
      const isFastest = random.chance(0.3)
      const budgetMs = random.pick([5, 50, 400])
      return isFastest ? { rung: 'fastest', maxInFlight: 2, turnMs: budgetMs, maxLagMs: 10_000 } : { rung, budgetMs }
    }
    case 'primary': {
      const maxInFlight = random.pick([1, 2, 64])
      return { rung, maxInFlight, turnMs: maxInFlight === 2 ? 50 : 10_000 }
    }
    case 'sticky':
      return { rung, to: random.pick(['node', 'region']), maxShare: random.pick([0.01, 0.5, 1]) }
    case 'sessionCache':
      return { rung, ttlMs: random.pick([100, 10_000]) }
    case 'stale':
      return { rung, maxLagMs: random.pick([0, 50, 1_000]) }
    default:
      return { rung }
  }
}
