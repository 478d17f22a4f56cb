/**
 * Decides what a token says when the session's positions do not fit in it.
 *
 * **"Uncertain" is not enough.** The primary's position then settles the session, and that includes only the writes that
 * the primary has. If a failover has lost one, nobody would be told (rule 4 in ARCHITECTURE.md).
 *
 * **The rule.** The token also names the histories of the positions, each with "somewhere in this log". The primary that
 * writes such a history settles it. Under any other primary it counts as possibly lost. If there are too many histories,
 * some are left out. At most one of the others is the present one, so the user is still told.
 *
 * **Known limit:** with positions in several regions, the token says only "uncertain". The regions are then asked for their
 * present positions, and a loss in one of them is not told.
 */

import { MAX_OFFSET, Position } from '../../../core/position/position.ts'
import { incarnationPart, splitTimeline } from '../../../core/position/timeline.ts'

/** Placeholders that stand for all positions in `timelines`: one for each history, and at most `max`. */
export function placeholdersFor(timelines: readonly string[], max: number): Position {
  const logs = new Set(timelines.map(timeline => splitTimeline(timeline)?.system))
  if (logs.size > 1) return Position.zero
  // With numbered commits, a life of a primary is one history, however many origins it has.
  const byHistory = new Map(timelines.map(timeline => [incarnationPart(timeline) ?? timeline, timeline]))
  // The latest history must stay: a process that does not know it yet must not use the old primary.
  const latestFirst = [...byHistory.values()].sort(
    (a, b) => (splitTimeline(b)?.timelineId ?? 0) - (splitTimeline(a)?.timelineId ?? 0),
  )
  return Position.of(latestFirst.slice(0, max).map(timeline => ({ lineage: timeline, offset: MAX_OFFSET })))
}
