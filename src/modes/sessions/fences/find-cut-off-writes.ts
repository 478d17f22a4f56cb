/**
 * Finds writes that the primary has lost *without* a new timeline: it was restored from a disk snapshot, or has crashed
 * before it flushed them. Their LSNs lie beyond the end of its WAL. (A GTID names its incarnation, and needs none of this.)
 *
 * **The obvious way fails.** A token from another process is often ahead of the last poll, because that poll is older. Only
 * a poll that is sent after the token was met proves a loss. But a poll for each such token would slow down the very reads
 * that follow a write.
 *
 * **The rule.** Tidemark polls only if the last poll should have shown the position already: the token is older than that
 * poll. The hosts' clocks thus decide when to ask, and never what is lost. A lost position moves to a timeline of its own
 * (`cutOffFrom`). From there it is told once, like any write that a failover has lost.
 *
 * **Known limit.** Once the WAL has grown past an LSN, nothing shows that other records have taken its place.
 */

import { isBeyond } from '../../../core/execution/cut-off-writes.ts'
import { MAX_OFFSET, Position } from '../../../core/position/position.ts'
import { cutOffFrom } from '../../../core/position/timeline.ts'
import type { Session } from '../session/session.ts'
import { allSeen } from '../token/history.ts'
import { pollPrimary, type SettlingContext } from './settle-by-primary.ts'

/** Marks the session's cut-off positions. Returns `undefined` in the normal case. Takes a limited time; never rejects. */
export function findCutOffWrites(session: Session, context: SettlingContext): Promise<void> | undefined {
  const { cluster, clock } = context
  const { primary, timeline, numbering, log } = cluster
  if (primary === undefined || timeline === undefined || log.newest === undefined || numbering !== undefined) return undefined

  const { history, grewAt } = session.causal
  const met = allSeen(history).offsetIn(timeline) ?? 0n
  if (met === MAX_OFFSET || !isBeyond(met, log.newest)) return undefined

  // A token store keeps no times. There, a replica that has the position spares the poll.
  const isExplained =
    grewAt === undefined
      ? cluster.nodes.some(node => node.usable && node.position.hasApplied(timeline, met))
      : clock.wallNow() - grewAt <= clock.now() - primary.position.locatedAt
  if (isExplained) return undefined

  return pollPrimary(context, position => {
    const end = position.offsetIn(timeline)
    if (end === undefined || !isBeyond(met, end)) return undefined
    return session.move(old => {
      const offset = old.offsetIn(timeline) ?? 0n
      if (offset > met || !isBeyond(offset, end)) return old
      return old.without(Position.at(timeline, offset)).join(Position.at(cutOffFrom(timeline), offset))
    })
  })
}
