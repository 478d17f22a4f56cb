/**
 * Fences: what a node must have applied to serve a read.
 *
 * A failover begins a new timeline, so a position on an older one must first be translated to the present one, or reported as
 * possibly lost.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { Node } from '../node/node.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import { Position, type PositionEntry } from '../position/position.ts'
import { isLater, isPositionless } from '../position/timeline.ts'

/**
 * The position that a server must have applied to serve a read.
 *
 * - `none`: nothing. Any healthy server may serve the read.
 * - `at`: the log up to `offset`, on the timeline that `lineage` names. If the primary writes several timelines, `others`
 *   lists the remaining positions.
 * - `primary`: everything, so only the primary may serve. The session is uncertain: a write's position is not
 *   known. `position` includes those writes of the session whose position is known. With it, Tidemark notices a
 *   failover during the read.
 * - `possibly-lost`: a failover may have cut off the write at `position`. Only the primary may serve, and the
 *   outcome reports the loss.
 *
 * `lacksAbroad`: the session also needs data that have not arrived from another region. The read is served without
 * them, and its outcome says so.
 *
 * `floor`: only a precaution of Tidemark keeps the read from a replica (`fences/floors.ts`). If it `blocks`, the primary
 * serves even if the ladder omits it. Without a primary the floor is `dropped`, and a replica's outcome says `eventual`.
 * With `expired`, the replicas also lack a known write of a user who has paused. The primary then serves if the ladder has no
 * rung for it. An existing rung keeps its limits.
 *
 * `isLatest`: the fence stands for the guarantee `latest`, or for commit wait. If only the primary may serve, `because`
 * says why.
 *
 * `incarnations`: the position proves enough only on these incarnations of the replicas (`commit-wait/recent-fences.ts`).
 */
export type Fence = FenceKind & {
  readonly lacksAbroad?: true
  readonly floor?: 'blocks' | 'expired' | 'dropped'
  /** @internal If the floor is `dropped`: the fence that includes it. */
  readonly withFloor?: Fence
  /** @internal Set if the fence also covers included objects: the session's own part, whose loss alone is reported. */
  readonly withoutObjects?: Position
  readonly isLatest?: true
  /** @internal Only the marks of tables keep this read off the primary (`latest/table-fences.ts`). */
  readonly needsMarks?: true
  /** @internal The kind is `primary` because the session is uncertain, so a quorum may serve in an outage: see `quorum.ts`. */
  readonly acceptsQuorum?: true
  readonly incarnations?: ReadonlyMap<Node, string | undefined> | undefined
}

/** `quicker`: a replica might have served, but a chain of reads has no time to find out. That is no fallback. */
export type WhyPrimary = 'behind' | 'no-primary' | 'uncertain' | 'quicker'

type FenceKind =
  | { readonly kind: 'none' }
  | { readonly kind: 'at'; readonly lineage: string; readonly offset: bigint; readonly others?: Position | undefined }
  | { readonly kind: 'primary'; readonly position?: Position; readonly because?: WhyPrimary }
  | { readonly kind: 'possibly-lost'; readonly position: Position; readonly verdict: Verdict }

/** Every healthy node satisfies this fence. */
export const NO_FENCE: Fence = Object.freeze({ kind: 'none' })

/** Whether the known position of `node` proves that it satisfies the fence. */
export function opens(fence: Fence, node: Node): boolean {
  if (fence.kind !== 'at') return fence.kind === 'none'
  if (!admits(fence, node) || !node.position.hasApplied(fence.lineage, fence.offset)) return false
  return (
    fence.others === undefined || fence.others.entries.every(({ lineage, offset }) => node.position.hasApplied(lineage, offset))
  )
}

/** Whether the fence's position is enough on this node. With commit wait, a replica must be in sync, and not have restarted. */
export function admits({ incarnations }: Fence, node: Node): boolean {
  if (incarnations === undefined) return true
  return node.balanced ? incarnations.has(node) : node.role === 'primary' || incarnations.get(node) === node.incarnation
}

/** The position of a fence of the kind `at`. */
export interface FencePosition extends PositionEntry {
  readonly others?: Position | undefined
}

/** Everything that such a fence requires. */
export function entriesOf(at: FencePosition): readonly PositionEntry[] {
  const first = { lineage: at.lineage, offset: at.offset }
  return at.others === undefined ? [first] : [first, ...at.others.entries]
}

/** The position that the fence names, if any. */
export function positionOf(fence: Fence): Position | undefined {
  return fence.kind === 'at' ? Position.of(entriesOf(fence)) : fence.kind === 'none' ? undefined : fence.position
}

/** `position`, which must not be zero, in the form that fences have. */
export function splitPosition(position: Position): FencePosition {
  const first = position.entries[0]!
  if (position.entries.length === 1) return first
  return { ...first, others: position.without(Position.at(first.lineage, first.offset)) }
}

/**
 * Whether `timeline` is the log history that the primary writes now. Before a primary is known, every history counts
 * as the present one.
 */
export function isPresent(timeline: string, cluster: Cluster): boolean {
  return cluster.timeline === undefined || cluster.isWritten(timeline)
}

/**
 * Whether a failover during the read made its fence worthless. Then the served rows may lack the session's
 * write, and the outcome must say so.
 *
 * `node` is the one that served, or `undefined` for the session cache.
 */
export function isLeftMeanwhile(fence: Fence, cluster: Cluster, node: Node | undefined): boolean {
  // The fence names a later history than this router knows. Only a node that has applied the position proves
  // that it showed the write. The primary that this router knows is outdated and lacks it.
  if (fence.kind === 'at' && isLater(fence.lineage, cluster.timeline)) return node !== undefined && !opens(fence, node)
  if (node !== undefined && isReplaced(fence, cluster, node)) return true
  if (fence.withoutObjects !== undefined) return fence.withoutObjects.entries.some(entry => isLeft(entry, cluster))
  if (fence.kind === 'at') return isLeft(fence, cluster) || fence.others?.entries.some(entry => isLeft(entry, cluster)) === true
  // The position belonged to the present history when the read began. If the cluster has returned to another
  // history since, the read was served by a server that should not have been promoted.
  return fence.kind === 'primary' && fence.position?.entries.some(entry => isLeft(entry, cluster)) === true
}

/**
 * Whether `node` served the read as the primary, but another server is the primary now. Then nothing proves
 * that `node` had every write.
 */
export function isReplaced(fence: Fence, cluster: Cluster, node: Node): boolean {
  if (node === cluster.primary || node.role !== 'primary' || node.balanced) return false
  if (node.twinOf?.declaredPrimary && node.twinOf === cluster.primary) return false
  return (fence.kind === 'at' || fence.kind === 'primary') && !opens(fence, node)
}

/**
 * Whether another server has become the primary since the fence of a `latest` read was computed, and `node` is not that
 * server. The new primary may have acknowledged commits before the read began, while this process still asked the old one.
 * With commit wait, also whether `node` has restarted since.
 */
export function isOvertaken(fence: Fence, cluster: Cluster, node: Node): boolean {
  if (fence.isLatest !== true || node === cluster.primary) return false
  if (!admits(fence, node)) return true
  return fence.kind !== 'at' || !cluster.isWritten(fence.lineage) || node.role === 'primary'
}

/** Whether a position belongs to an older history, and the cluster's present history may lack it. */
function isLeft({ lineage, offset }: PositionEntry, cluster: Cluster): boolean {
  return !isPresent(lineage, cluster) && cluster.verdict(lineage, offset) !== 'preserved'
}

/**
 * Translates a position after a failover has begun a new log history. If the new history contains the writes up to an
 * old position, that position is replaced by one in the new history. Otherwise it stays.
 */
export function translate(position: Position, cluster: Cluster): Position {
  const { timeline: present } = cluster
  if (present === undefined || position.entries.every(({ lineage }) => lineage === present)) return position
  // After a promotion the log's offsets continue. So a preserved position has the same offset in the present
  // history.
  const moved = (entry: PositionEntry) => cluster.numbering?.translate(entry) ?? { lineage: present, offset: entry.offset }
  const translated = (entry: PositionEntry) => {
    if (cluster.verdict(entry.lineage, entry.offset) !== 'preserved') return entry
    return isPositionless(entry.lineage) ? { lineage: present, offset: 0n } : moved(entry)
  }
  return Position.of(position.entries.map(translated))
}

/**
 * The part of a position that reads must still see after a failover, as a position in the present log history.
 * Positions of lost writes are dropped.
 *
 * Positions are also dropped when nobody can tell whether the failover kept the write. If it did, every later
 * position in the present history includes the write anyway.
 */
export function keptOf(position: Position, cluster: Cluster): Position {
  const isKept = (entry: PositionEntry) => isPresent(entry.lineage, cluster) || mayBeLater(entry, cluster)
  return Position.of(translate(position, cluster).entries.filter(isKept))
}

/** Whether a position may come from a later primary than this router knows. Lives of servers have no order to tell by. */
function mayBeLater({ lineage, offset }: PositionEntry, cluster: Cluster): boolean {
  return cluster.numbering === undefined ? isLater(lineage, cluster.timeline) : cluster.verdict(lineage, offset) === 'unknown'
}
