/** Finds what stops the replication between a region and the other regions, in either direction. */

import { duration } from '../../../core/time/duration.ts'
import type { Problem } from '../../sql/admin/admin.ts'
import { lacksPositions, NEEDS_RULE, type Subscription } from '../regions/subscriptions.ts'
import type { RegionFacts } from './region-facts.ts'

/**
 * A subscription that has received nothing for this long is a problem. Connected regions send each other a message twice a
 * minute, also when nobody writes.
 */
const LONG_SILENCE_MS = 60_000

const NOTHING_ARRIVES =
  "another region's writes do not arrive, so users who wrote there wait, and their writes may then be reported as lost"
const GUIDE = 'docs/advanced/regions.md'

/**
 * Returns the problems of one region's replication. `others`: the number of other regions among the command's URLs.
 * `late`: the primaries of those whose last position has not arrived here. `user`: the user in the server's URL.
 * With each of these problems, a user who travels may miss a write.
 */
export function regionProblems(facts: RegionFacts, others: number, late: readonly string[], user: string): Problem[] {
  const { subscriptions, missingStandbys, hasOtherTool, missingRights, withoutRule } = facts
  const problems = subscriptions.filter(each => each.bringsPositions || each.bringsRows).flatMap(subscriptionProblems)
  const arriving = subscriptions.filter(({ bringsPositions }) => bringsPositions).length
  const expected = Math.max(others, 1)
  if (arriving < expected && !hasOtherTool) {
    problems.push({
      severity: 'warning',
      found: `the table tidemark_regions is replicated from ${arriving} of ${expected} other regions`,
      why: 'users who wrote in one of the missing regions wait here, and their writes may then be reported as lost',
      advice: `subscribe to the publication tidemark_regions of each other region, together with its tables (${GUIDE})`,
    })
  }

  for (const slot of missingStandbys) {
    problems.push({
      severity: 'warning',
      found: `synchronized_standby_slots lists the slot ${slot}, but no standby uses it`,
      why: "other regions receive none of this region's writes until that standby is back",
      advice: `start the standby. If it stays down, remove the slot from synchronized_standby_slots (${GUIDE})`,
    })
  }

  if (missingRights.length > 0) {
    problems.push({
      severity: 'warning',
      found: `role "${user}" lacks the privilege ${missingRights.join(', ')} on the table tidemark_regions`,
      why: 'if the application connects as this role, users who switch regions wait, and may then miss their writes',
      advice: `run: GRANT SELECT, INSERT, DELETE ON tidemark_regions TO "${user}"`,
    })
  }

  // Any other problem is probably the reason.
  if (problems.length === 0) problems.push(...late.map(lateRegion))
  if (others + 1 >= NEEDS_RULE && withoutRule !== null) {
    problems.push({
      severity: 'warning',
      found: `there is no conflict resolution rule for ${withoutRule}`,
      why: 'with three or more regions, an older version of a row can arrive last and silently overwrite the newer one',
      advice:
        'if users edit these rows, use examples/regions/converge.sql, or a tool with such a rule (docs/advanced/regions.md)',
    })
  }

  return problems.map(problem => ({ ...problem, mayMissWrites: true }))
}

function lateRegion(other: string): Problem {
  return {
    severity: 'warning',
    found: `the latest writes from the region of ${other} have not arrived after several seconds`,
    why: NOTHING_ARRIVES,
    advice: `check the network to that region, and whether pg_stat_activity shows the subscription's worker waiting for a lock (${GUIDE})`,
  }
}

function subscriptionProblems(subscription: Subscription): Problem[] {
  const { name, enabled, running, silentMs, errors } = subscription
  const problems: Problem[] = []
  if (!enabled) {
    problems.push({
      severity: 'warning',
      found: `the subscription ${name} is disabled`,
      why: NOTHING_ARRIVES,
      advice: `fix the cause shown in this server's log, and then run: ALTER SUBSCRIPTION ${name} ENABLE`,
    })
  } else if (!running) {
    problems.push({
      severity: 'warning',
      found: `the subscription ${name} is stalled${errors > 0 ? `, after ${errors} errors` : ''}`,
      why: NOTHING_ARRIVES,
      advice: `check this server's log for a connection error or a conflicting row (${GUIDE})`,
    })
  } else if (silentMs !== null && silentMs > LONG_SILENCE_MS) {
    problems.push({
      severity: 'warning',
      found: `the subscription ${name} has received nothing for ${duration(silentMs)}`,
      why: NOTHING_ARRIVES,
      advice: 'check the network to the other region, and the load of its primary',
    })
  }

  if (lacksPositions(subscription)) {
    problems.push({
      severity: 'warning',
      found: `the subscription ${name} replicates another region's rows, but not the table tidemark_regions`,
      why: "reads may silently miss that region's writes",
      advice: `replicate both through one subscription (${GUIDE})`,
    })
  }

  return problems
}
