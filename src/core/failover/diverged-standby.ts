/**
 * Takes standbys out of use that stay on an old timeline after a failover. Reads without a fence (`db.eventual`) would
 * otherwise go on using them, and show old data for ever.
 *
 * - A standby may have nothing beyond the point where the new primary's timeline began. Then it can still follow the
 *   primary. It is only late, and stays in use.
 * - A standby may have changes from beyond that point. Then it can never follow the new primary. It is not used until
 *   it has been rebuilt.
 * - Tidemark may not know that point exactly. Then it cannot tell the two cases apart, and uses the standby only for
 *   {@link GRACE_MS} after the failover.
 */

import type { Node, NodeProblem } from '../node/node.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import { readableTimeline } from '../position/readable-position.ts'
import { isLater } from '../position/timeline.ts'

/** A standby that can follow the new primary does so within this time after a failover. Milliseconds. */
export const GRACE_MS = 30_000

/** The timeline that the primary writes. */
export interface PresentTimeline {
  readonly timeline: string | undefined
  verdict(timeline: string, offset: bigint): Verdict
}

/** Whether the node is a standby whose timeline is older than the one that the primary writes (`present`). */
export function isOnOlderTimeline({ role, balanced, position }: Node, present: string | undefined): boolean {
  const { timeline } = position
  if (role !== 'replica' || balanced || timeline === undefined || present === undefined) return false
  return timeline !== present && !isLater(timeline, present)
}

/**
 * Says why a standby must not be used after a failover: it has changes that the primary's timeline lacks, or seems to
 * have some. `undefined`: it may be used. `since`: when the primary's timeline was seen first. `since` and `now` are
 * on this process's monotonic clock.
 */
export function divergedStandbyProblem(
  node: Node,
  present: PresentTimeline,
  since: number,
  now: number,
): NodeProblem | undefined {
  const { timeline } = present
  if (!isOnOlderTimeline(node, timeline)) return undefined

  const verdict = present.verdict(node.position.timeline!, node.position.applied!)
  if (verdict === 'preserved' || (verdict === 'unknown' && now - since < GRACE_MS)) return undefined

  const certainty = verdict === 'unknown' ? 'seems to have' : 'has'
  const [own, primarys] = [node.position.timeline!, timeline!].map(name => readableTimeline(name) ?? name)
  return {
    reason: `stays on an old timeline (${own}), and ${certainty} changes that are missing from the primary (${primarys}): it has diverged, and cannot follow the primary. Rebuild it as a standby.`,
  }
}
