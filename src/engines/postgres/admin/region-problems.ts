/** Finds what stops the replication between a region and the other regions, in either direction. */

import { duration } from '../../../core/support/duration.js'
import type { Problem } from '../../sql/admin/admin.js'
import { lacksPositions, NEEDS_RULE, type Subscription } from '../regions/subscriptions.js'
import type { RegionFacts } from './region-facts.js'

/**
 * A subscription that has received nothing for this long is a problem. Connected regions send each other a message twice a
 * minute, also when nobody writes.
 */
const LONG_SILENCE_MS = 60_000

const NOTHING_ARRIVES =
  'the writes of another region do not arrive. Users who have written there wait, and may then be told that their writes are lost'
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
      found: `the table tidemark_regions arrives from ${arriving} of ${expected} other regions`,
      why: 'users who have written in a region without it wait here, and may then be told that their writes are lost',
      advice: `subscribe to the publication tidemark_regions of each other region, together with its tables (${GUIDE})`,
    })
  }
  for (const slot of missingStandbys) {
    problems.push({
      severity: 'warning',
      found: `no standby uses the slot ${slot}, and synchronized_standby_slots names it`,
      why: 'other regions get no writes of this region until that standby is back',
      advice: `start the standby. If it stays down, remove the slot from synchronized_standby_slots (${GUIDE})`,
    })
  }
  if (missingRights.length > 0) {
    problems.push({
      severity: 'warning',
      found: `the user ${user} lacks the privilege ${missingRights.join(', ')} on the table tidemark_regions`,
      why: 'if the application uses this user, users who travel between the regions wait, and may then miss their writes',
      advice: `run: GRANT SELECT, INSERT, DELETE ON tidemark_regions TO "${user}"`,
    })
  }
  // Any other problem is probably the reason.
  if (problems.length === 0) problems.push(...late.map(lateRegion))
  if (others + 1 >= NEEDS_RULE && withoutRule !== null) {
    problems.push({
      severity: 'warning',
      found: `no rule decides which version of a row wins in ${withoutRule}`,
      why: 'with three regions, an older version can arrive last. It then replaces the newer one, and nobody is told',
      advice:
        'if users edit these rows, use examples/regions/converge.sql, or a tool with such a rule (docs/advanced/regions.md)',
    })
  }
  return problems.map(problem => ({ ...problem, mayMissWrites: true }))
}

function lateRegion(other: string): Problem {
  return {
    severity: 'warning',
    found: `the last writes of the region of ${other} have not arrived for some seconds`,
    why: NOTHING_ARRIVES,
    advice: `check the network to that region, and whether the subscription's worker waits for a lock (pg_stat_activity). ${GUIDE} has more`,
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
      advice: `repair the reason, which the log of this server has, and run: ALTER SUBSCRIPTION ${name} ENABLE`,
    })
  } else if (!running) {
    problems.push({
      severity: 'warning',
      found: `the subscription ${name} stands still${errors > 0 ? `, after ${errors} errors` : ''}`,
      why: NOTHING_ARRIVES,
      advice: `look for the reason in the log of this server: the other region cannot be reached, or a row is in conflict (${GUIDE})`,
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
      found: `the subscription ${name} brings rows of another region, but not the table tidemark_regions`,
      why: 'reads may miss writes of that region, without a report',
      advice: `let one subscription bring both (${GUIDE})`,
    })
  }
  return problems
}
