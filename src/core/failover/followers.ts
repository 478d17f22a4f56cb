/**
 * Decides what a standby proves about a promoted server.
 *
 * **The danger.** A standby speaks for a promoted server only because somebody has *pointed* it there. A cascading standby
 * follows its upstream server through any promotion, also a mistaken one, so it proves nothing. And a process that was not
 * polling cannot tell a dead primary from one that only this process cannot reach, but a standby that still streams from it can.
 *
 * **Why an outdated answer does no harm.** A standby that was pointed at the server after its last answer is overlooked until
 * the next poll. That is the same as if it had been pointed there a moment later.
 *
 * **How PostgreSQL shows it.** A cascading standby keeps its connection through the promotion, and one that is pointed at the
 * server opens a new one. Every user sees the process ID of a standby's WAL receiver, so a process that was polling knows whether
 * the receiver is older than the promotion. Otherwise `pg_monitor` shows when the promoted server's WAL senders began. A new
 * sender alone proves nothing, because a backup tool has one too.
 *
 * **Known limit.** A cascading PostgreSQL standby that has reconnected since the promotion looks as if it was pointed. Without
 * `pg_monitor`, so does one that has connected since this process last saw its upstream server as a standby.
 */

import type { Node } from '../node/node.ts'
import { splitTimeline } from '../position/timeline.ts'
import { type Claim, countsAsEvidence, followersOf, isFollowed, isLive } from './claim.ts'
import { isBehindConfigured, mayReceiveFrom } from './gtid-claims.ts'

/** A standby that is still connected to a server which does not answer this process. */
export interface StillFollowed {
  readonly standby: Node
  readonly silent: Node
}

/** Returns `nodes` without the cascading standbys of the servers that were promoted after `older`. */
export function withoutCascades(older: Claim, claims: readonly Claim[], nodes: readonly Node[]): readonly Node[] {
  const promoted = claims.filter(claim => claim.timelineId > older.timelineId && hasOnlyCascade(claim, nodes))
  if (promoted.length === 0) return nodes

  // A standby is the only witness of a server that runs out of this process's reach, and it replicates decisions.
  const hasNews = (standby: Node, upstream: Claim) =>
    standby.position.decided > older.decided || (isReceiving(standby) && !isLive(upstream))
  const cascading = promoted.flatMap(claim => followersOf(claim, nodes).filter(standby => !hasNews(standby, claim)))
  return nodes.filter(node => !cascading.includes(node))
}

/** Whether all standbys of the server are known to have followed it since before its promotion. */
export function hasOnlyCascade(claim: Claim, nodes: readonly Node[]): boolean {
  const { senders, standbyUntil, since } = claim
  const followers = followersOf(claim, nodes)
  if (followers.length === 0) return false

  const hasReconnected = followers.some(({ position }) => position.pointedAt > (standbyUntil ?? since))
  const wasWatched = standbyUntil !== undefined && followers.every(({ position }) => position.sourceSince < since)
  if (senders?.sincePromotion === undefined) return wasWatched && !hasReconnected

  const olderSenders = senders.count - senders.sincePromotion
  if (senders.sincePromotion === 0) return olderSenders > 0 || (wasWatched && !hasReconnected)
  // The new senders may belong to backups, unless the older ones are too few to serve these standbys.
  return !hasReconnected && olderSenders >= (wasWatched ? 1 : followers.length)
}

/**
 * Whether the standbys of `claim` may all be cascading ones, and `rival` looks like a primary that has simply gone on. After a
 * real failover the old primary has restarted, or the promoted server has taken writes.
 */
export function mayHaveOnlyCascade(claim: Claim, rival: Claim): boolean {
  const { senders, seen, standbyUntil, timelineId } = claim
  if (seen.executed !== undefined) return standbyUntil === undefined && isBehindConfigured(claim, rival)
  if (senders === undefined || senders.sincePromotion !== undefined || rival.timelineId >= timelineId) return false
  // A restart has replaced all connections, and has erased the time of the last replayed commit.
  if (seen.promotion === undefined) return false

  // Both times are from the old primary's clock. Without them, nothing shows that it was down.
  const { startedAt = Number.NEGATIVE_INFINITY } = rival
  return startedAt < (senders.lastReplayedAt ?? Number.POSITIVE_INFINITY)
}

/**
 * Finds a standby which shows that the old primary still runs, although only the promoted server answers. The standby loses its
 * connection as soon as that primary stops, or after its own timeout if the host has vanished. So a failover needs no operator.
 */
export function stillFollowed(promoted: Claim, nodes: readonly Node[]): StillFollowed | undefined {
  const missing = nodes.filter(({ health, role, balanced }) => !health.reachable && role !== 'replica' && !balanced)
  const silent = missing.find(({ role, definesCluster }) => role === 'primary' || definesCluster) ?? missing[0]
  if (silent === undefined || (isFollowed(promoted, nodes) && !hasOnlyCascade(promoted, nodes))) return undefined

  const standbys = nodes.filter(node => node.role === 'replica' && !node.balanced && countsAsEvidence(node))
  const receiving = standbys.filter(isReceiving)
  const standby =
    promoted.seen.executed === undefined
      ? streamingElsewhere(promoted, standbys)
      : receiving.find(each => mayReceiveFrom(each, silent, promoted, nodes))
  return standby !== undefined && standby.position.decided >= promoted.decided ? { standby, silent } : undefined
}

/**
 * A PostgreSQL standby names only its timeline. It also stays on the old one if it cascades from a standby that has lost its
 * primary, or if it is connected to the promoted server but has diverged. The number of WAL senders there rules out the latter.
 */
function streamingElsewhere({ senders, timelineId }: Claim, standbys: readonly Node[]): Node | undefined {
  if (senders === undefined || standbys.length <= senders.count || !standbys.every(isReceiving)) return undefined
  return standbys.find(({ position }) => Math.floor(splitTimeline(position.timeline!)!.timelineId) < Math.floor(timelineId))
}

function isReceiving(node: Node): boolean {
  const { executed, namesTimeline, timeline } = node.position
  return executed === undefined ? namesTimeline && timeline !== undefined : executed.isReceiving === true
}
