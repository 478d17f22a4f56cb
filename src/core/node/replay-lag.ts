/** Measures how far a replica is behind its primary, and estimates when it will have caught up. */

import type { PrimaryLog } from '../position/primary-log.js'
import type { Node } from './node.js'

/**
 * Updates a replica's replication delay and replay rate from its last two answers. `before` is the earlier answer. The
 * later one is in `node` already; the replica was asked for it at `sentAt`.
 */
export function learnLag(
  node: Node,
  log: PrimaryLog,
  before: { readonly at: number; readonly applied: bigint | undefined },
  sentAt: number,
): void {
  const { applied } = node
  if (applied === undefined || before.applied === undefined) return

  node.lagMs = log.lagMs({ at: before.at, applied: before.applied }, { at: sentAt, applied }, node.lagMs)
  const waitingSince = log.firstTimeAfter(applied)
  if (applied > before.applied) {
    // Counted from the replica's last advance, not from the last poll. Between two quick polls there is often no
    // advance, and a rate of 0 would mean "never". If a replica has stopped, its growing delay tells.
    const busySince = Math.max(node.advancedAt, log.firstTimeAfter(before.applied) ?? before.at)
    if (waitingSince !== undefined && waitingSince < before.at && sentAt > busySince) {
      node.noteReplayRate(Number(applied - before.applied) / (sentAt - busySince))
    }
    node.advancedAt = sentAt
  }

  if (waitingSince === undefined) node.replayRate = undefined
}

/** Estimates in how many milliseconds the replica, which is at `applied`, will have applied `offset`. */
export function replayMs(node: Node, log: PrimaryLog, applied: bigint, offset: bigint, now: number): number {
  const writtenAt = log.firstTimeAfter(offset - 1n) ?? now
  const byDelay = writtenAt + node.lagMs - now
  const byRate = node.replayRate === undefined ? 0 : Number(offset - applied) / node.replayRate
  return Math.max(0, byDelay, byRate)
}
