/**
 * The evidence for `choose-primary.ts` on servers with GTIDs. They have no timelines, and store no decisions.
 *
 * This process numbers the promotions itself, in the order in which it sees them. A server keeps its number when it
 * restarts. So an old primary that comes back and takes writes is older than the primary in use.
 */

import { type GtidSnapshot, numberIn } from '../gtid/term.js'
import type { Node } from '../node/node.js'
import { type Claim, FIRST_TIMELINE_ID, isFollowed, type KnownBefore, standbysOf } from './claim.js'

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

/** Whether the standbys have left the primary in use: none follows it, and one was pointed at `claim` since its promotion. */
export function isPointedAt(claim: Claim, inUse: Claim, nodes: readonly Node[]): boolean {
  const isPointed = ({ executed, pointedAt }: Node) => executed?.source === claim.lineage && pointedAt > inUse.since
  return standbysOf(nodes).some(isPointed) && !isFollowed(inUse, nodes)
}

/**
 * Finds a standby which suggests that `claim` is an old primary. Its source cannot be reached, and it has GTIDs that
 * `claim` lacks. `undefined`: there is none, or a standby follows `claim`.
 */
export function standbyOfUnreachableSource(claim: Claim, nodes: readonly Node[]): Node | undefined {
  const writer = claim.seen.executed
  if (writer === undefined || isFollowed(claim, nodes)) return undefined
  return standbysOf(nodes).find(({ executed }) => {
    if (executed?.source === undefined || nodes.some(node => node.reachable && node.executed?.server === executed.source))
      return false
    const isOfOther = (uuid: string) => !writer.own.includes(uuid) && !executed.own.includes(uuid)
    return [...executed.highest].some(([uuid, number]) => isOfOther(uuid) && number > numberIn(writer.highest, uuid))
  })
}

/**
 * Returns the configured primary if every other writable server is one of these:
 *
 * - A server without commits of its own. It may be a replica without `read_only`, whose source Tidemark may not query.
 * - A server that shares no source UUID with the configured primary. It belongs to another cluster.
 */
export function soleCommitter(writers: readonly Claim[]): Claim | undefined {
  const isIdle = ({ seen: { executed }, timelineId }: Claim) =>
    timelineId === FIRST_TIMELINE_ID && executed?.own.every(uuid => numberIn(executed.highest, uuid) === 0n) === true
  const known = [...(writers.find(({ node }) => node.definesCluster)?.seen.executed?.highest.keys() ?? [])]
  const isOfOtherCluster = ({ seen: { executed } }: Claim) => known.length > 0 && !known.some(uuid => executed?.highest.has(uuid))
  const committers = writers.filter(claim => claim.node.definesCluster || !(isIdle(claim) || isOfOtherCluster(claim)))
  return committers.length === 1 && committers[0]!.node.definesCluster ? committers[0] : undefined
}
