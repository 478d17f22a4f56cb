/**
 * The evidence for `choose-primary.ts` on servers with GTIDs. They have no timelines, and store no decisions.
 *
 * This process numbers the promotions itself, in the order in which it sees them. A server keeps its number when it
 * restarts. So an old primary that comes back and takes writes is older than the primary in use.
 */

import { hasAll } from '../gtid/replica-gtids.ts'
import { type GtidSnapshot, numberIn } from '../gtid/term.ts'
import type { Node } from '../node/node.ts'
import { type Claim, isFollowed, type KnownBefore, standbysOf } from './claim.ts'

/**
 * Whether a server that takes writes was promoted since it was last seen. `known`: its earlier claim. `inUse`: that of the
 * primary in use.
 */
export function isPromoted(seen: GtidSnapshot, before: KnownBefore, known: Claim | undefined, inUse: Claim | undefined): boolean {
  const earlier = known?.seen.executed
  if (before.role === 'replica' || (earlier !== undefined && earlier.server !== seen.executed.server)) return true
  const uuid = inUse?.seen.executed?.own[0]
  if (uuid === undefined || known === inUse || known?.seen.incarnation === seen.incarnation) return false
  // This process never saw the server as a replica. But new GTIDs from the primary in use show that it was one.
  return numberIn(seen.executed.applied, uuid) > (earlier?.applied.get(uuid) ?? 0n)
}

/**
 * Whether the standbys have left the primary in use: none follows it, and one was pointed at `claim` since that primary's
 * promotion. One that followed `claim` while it was still a replica is a cascading one, and proves nothing.
 */
export function isPointedAt(claim: Claim, inUse: Claim, nodes: readonly Node[]): boolean {
  const since = Math.max(inUse.since, claim.standbyUntil ?? inUse.since)
  const isPointed = ({ position }: Node) => position.executed?.source === claim.timeline && position.pointedAt > since
  return standbysOf(nodes).some(isPointed) && !isFollowed(inUse, nodes)
}

/**
 * Finds a standby which suggests that `claim` is an old primary. Its source cannot be reached, and it has GTIDs that
 * `claim` lacks. `undefined`: there is none, or a standby follows `claim`.
 */
export function standbyOfUnreachableSource(claim: Claim, nodes: readonly Node[]): Node | undefined {
  const writer = claim.seen.executed
  if (writer === undefined || isFollowed(claim, nodes)) return undefined
  return standbysOf(nodes).find(({ position }) => {
    const { executed } = position
    if (
      executed?.source === undefined ||
      nodes.some(node => node.health.reachable && node.position.executed?.server === executed.source)
    )
      return false
    const isOfOther = (uuid: string) => !writer.own.includes(uuid) && !executed.own.includes(uuid)
    return [...executed.highest].some(([uuid, number]) => isOfOther(uuid) && number > numberIn(writer.highest, uuid))
  })
}

/**
 * Whether a connected replica may get its commits from `silent`. If this process has never reached that server, any unknown
 * source may be it, unless the source is a relay: it has made no commit itself, or it passes on those of `promoted`. The second
 * test alone would not do, because `promoted` has no commits for as long as every process refuses to write.
 */
export function mayReceiveFrom({ position }: Node, silent: Node, promoted: Claim, nodes: readonly Node[]): boolean {
  const { source, highest, hasCommitsOfSource } = position.executed!
  if (source === undefined || nodes.some(node => node.health.reachable && node.position.executed?.server === source)) return false
  if (silent.position.executed !== undefined) return silent.position.executed.server === source
  if (!hasCommitsOfSource || promoted.node.definesCluster) return false
  return promoted.seen.executed!.own.every(uuid => numberIn(highest, uuid) === 0n)
}

/** Whether `rival` is the configured primary, and has all commits of `claim` and more. */
export function isBehindConfigured(claim: Claim, rival: Claim): boolean {
  const [own, other] = [claim.seen.executed?.highest, rival.seen.executed?.highest]
  if (own === undefined || other === undefined || !rival.node.definesCluster) return false
  return hasAll(other, own) && !hasAll(own, other)
}

/**
 * Returns the configured primary if every other writable server is a stopped or detached replica, or belongs to another cluster
 * because it shares no source UUID with the configured primary.
 */
export function soleOfCluster(writers: readonly Claim[], nodes: readonly Node[]): Claim | undefined {
  const configured = writers.find(({ node }) => node.definesCluster)
  if (configured === undefined) return undefined

  const known = [...(configured.seen.executed?.highest.keys() ?? [])]
  const isOfOtherCluster = ({ seen: { executed } }: Claim) => known.length > 0 && !known.some(uuid => executed?.highest.has(uuid))
  const isDetached = (claim: Claim) => isLeftBehindBy(claim, configured) && !isFollowed(claim, nodes)
  const isRival = (claim: Claim) =>
    claim.node.definesCluster || !(isStoppedReplica(claim) || isDetached(claim) || isOfOtherCluster(claim))
  return writers.some(claim => claim !== configured && isRival(claim)) ? undefined : configured
}

/**
 * Whether the server is a replica without `read_only` whose replication is stopped, as for a backup. A lack of own commits does
 * not show that, because a new primary has none until its first write. But a failover removes the channel, or stops it after
 * it has lost its source.
 */
function isStoppedReplica(claim: Claim): boolean {
  return claim.seen.executed?.isSuspended === true && hasNeverCommitted(claim)
}

/**
 * Whether the server has never taken a write, while the configured primary has gone on. More commits alone do not show that: an
 * old primary that returns after a crash also has commits that its successor never received. But it has made none since its start.
 */
function isLeftBehindBy(claim: Claim, configured: Claim): boolean {
  return configured.seen.hasCommittedSinceStart === true && isBehindConfigured(claim, configured) && hasNeverCommitted(claim)
}

function hasNeverCommitted({ seen: { executed } }: Claim): boolean {
  return executed?.own.every(uuid => numberIn(executed.highest, uuid) === 0n) === true
}
