/**
 * The evidence for `choose-primary.ts` on servers with GTIDs. They have no timelines, and store no decisions.
 *
 * This process numbers the promotions itself, in the order in which it sees them. A server keeps its number when it
 * restarts. So an old primary that comes back and takes writes is older than the primary in use.
 */

import { type Look, numberIn } from '../gtid/term.js'
import type { Node } from '../node/node.js'
import { type Claim, FIRST_EPOCH, isFollowed, type KnownBefore, standbysOf } from './claim.js'

/**
 * Whether a server that takes writes was promoted since it was last seen. `known`: its earlier claim. `held`: that of the
 * primary in use.
 */
export function isPromoted(seen: Look, before: KnownBefore, known: Claim | undefined, held: Claim | undefined): boolean {
  const earlier = known?.seen.executed
  if (before.role === 'replica' || (earlier !== undefined && earlier.server !== seen.executed.server)) return true
  const origin = held?.seen.executed?.own[0]
  if (origin === undefined || known === held || known?.seen.incarnation === seen.incarnation) return false
  // Nobody saw it as a replica, but it has got commits of the primary in use.
  return numberIn(seen.executed.applied, origin) > (earlier?.applied.get(origin) ?? 0n)
}

/** Whether the standbys have left the primary in use: none follows it, and one was pointed at `claim` since its promotion. */
export function isPointedAt(claim: Claim, held: Claim, nodes: readonly Node[]): boolean {
  const isPointed = ({ executed, pointedAt }: Node) => executed?.source === claim.lineage && pointedAt > held.since
  return standbysOf(nodes).some(isPointed) && !isFollowed(held, nodes)
}

/**
 * A standby that follows a server which cannot be reached, and has commits that `claim` lacks, while no standby follows
 * `claim`. Then `claim` may be an old primary.
 */
export function followsElsewhere(claim: Claim, nodes: readonly Node[]): Node | undefined {
  const writer = claim.seen.executed
  if (writer === undefined || isFollowed(claim, nodes)) return undefined
  return standbysOf(nodes).find(({ executed }) => {
    if (executed?.source === undefined || nodes.some(node => node.reachable && node.executed?.server === executed.source))
      return false
    const isOfOther = (origin: string) => !writer.own.includes(origin) && !executed.own.includes(origin)
    return [...executed.highest].some(([origin, number]) => isOfOther(origin) && number > numberIn(writer.highest, origin))
  })
}

/**
 * The configured primary, if no other server that takes writes has ever committed anything itself. A replica that is not
 * read-only looks like that, where Tidemark may not ask whom it follows. A server without any commit of the configured
 * primary's is of another cluster, and does not count either.
 */
export function soleAuthor(writers: readonly Claim[]): Claim | undefined {
  const isIdle = ({ seen: { executed }, epoch }: Claim) =>
    epoch === FIRST_EPOCH && executed?.own.every(origin => numberIn(executed.highest, origin) === 0n) === true
  const known = [...(writers.find(({ node }) => node.definesCluster)?.seen.executed?.highest.keys() ?? [])]
  const isStranger = ({ seen: { executed } }: Claim) => known.length > 0 && !known.some(origin => executed?.highest.has(origin))
  const authors = writers.filter(claim => claim.node.definesCluster || !(isIdle(claim) || isStranger(claim)))
  return authors.length === 1 && authors[0]!.node.definesCluster ? authors[0] : undefined
}
