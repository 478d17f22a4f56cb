/**
 * Compares positions with the primary's: what a server has applied, how far it is behind, and which writes a failover has
 * kept. The answers mean the same for LSNs and for GTID sets. `cluster.ts` keeps the facts current.
 */

import { RivalTimelines } from '../failover/rival-timelines.ts'
import type { GtidTracker } from '../gtid/gtid-tracker.ts'
import { isGtidSnapshot, numberIn } from '../gtid/term.ts'
import type { Progress } from '../node/backlog.ts'
import { LAG_DEFAULTS } from '../node/lag-limits.ts'
import type { Node } from '../node/node.ts'
import { NodeList } from '../node/node-list.ts'
import { incarnationPart } from '../position/executed.ts'
import type { Ancestor, Ancestry, Verdict } from '../position/failover-verdict.ts'
import { Position, type PositionEntry } from '../position/position.ts'
import { PrimaryLog } from '../position/primary-log.ts'
import { hadApplied, isLater, isPositionless, lineageOf, type Observation } from '../position/timeline.ts'

export class ClusterPositions extends NodeList {
  /** Where the primary's log ended, and when. */
  readonly log = new PrimaryLog()
  /** @internal The limits of the database's ladder. */
  lagLimits = LAG_DEFAULTS
  /** Tracks the servers' GTID sets. `undefined`: the servers have no GTIDs. */
  numbering: GtidTracker | undefined
  /** The primary, even while it cannot be reached: its `usable` is then false. `undefined`: not known. */
  primary: Node | undefined
  /** The name of the timeline that the primary writes. With GTIDs: its usual source UUID in its present incarnation. */
  timeline: string | undefined
  /** @internal */
  protected ancestry: Ancestry | undefined
  /** @internal */
  protected readonly rivalTimelines = new RivalTimelines()
  /** @internal See `Observation.flushed`. */
  flushed: bigint | undefined

  /**
   * Records that the primary's log had reached `offset`, by a position query that was sent at `sentAt`. Such a query
   * follows each write, for example.
   */
  primaryAt(timeline: string, offset: bigint, sentAt: number): void {
    this.#logOf(timeline)?.record(sentAt, offset)
    this.numbering?.noteCommit(timeline, offset, sentAt)
  }

  /** @internal Records an LSN whose timeline was proven only after the answer, unless the standby has changed meanwhile. */
  standbyAt(node: Node, incarnation: string, timeline: string, applied: bigint): void {
    const isUnchanged = node.role === 'replica' && node.incarnation === incarnation
    if (isUnchanged) node.position.advance(timeline, applied)
  }

  /** Whether the current primary writes this timeline. With GTIDs, it may write several. */
  isWritten(timeline: string): boolean {
    return timeline === this.timeline || (this.term !== undefined && incarnationPart(timeline) === this.term.incarnationHash)
  }

  /**
   * The server's position in this observation. On a primary it includes every commit. With GTIDs, it also includes everything
   * that a replica's readers have seen. `undefined` if the observation has no position.
   */
  positionOf(seen: Observation): Position | undefined {
    if (isGtidSnapshot(seen)) return this.numbering?.positionOf(seen)
    const { system, epoch, applied } = seen
    return epoch === undefined || applied === undefined ? undefined : Position.at(lineageOf(system, epoch), applied)
  }

  /** How far `node` is proven to have applied the timelines that the primary writes, or an older timeline. */
  appliedOn(node: Node): Position | undefined {
    const { timeline, applied, executed, origins } = node.position
    if (executed !== undefined)
      return origins !== undefined && origins === this.term?.uuids ? this.numbering!.appliedBy(executed) : undefined
    return timeline === undefined || applied === undefined ? undefined : Position.at(timeline, applied)
  }

  /** Whether this observation alone proves that the server had applied these positions. */
  proves(seen: Observation, entries: readonly PositionEntry[]): boolean {
    if (isGtidSnapshot(seen)) return this.numbering?.proves(seen, entries) === true
    return !this.rivalTimelines.isWriting && entries.every(({ lineage, offset }) => hadApplied(seen, lineage, offset))
  }

  /**
   * Whether the timeline that the primary writes now includes the write at this position (rule 4 in ARCHITECTURE.md).
   * After a failover it may not. `unknown` before the first primary was seen.
   */
  verdict(timeline: string, offset: bigint): Verdict {
    if (isPositionless(timeline)) return 'preserved'
    return (this.term ? this.numbering : this.ancestry)?.verdict(timeline, offset) ?? 'unknown'
  }

  /** Up to which offset the primary's present timeline includes the older `timeline`. `undefined`: not known. */
  ancestor(timeline: string): Ancestor | undefined {
    const includedUpTo = this.numbering?.keptOf(timeline)
    return includedUpTo === undefined ? this.ancestry?.ancestor(timeline) : { timeline, includedUpTo, exact: false }
  }

  /** Whether all timelines before the primary's present one are known, each with its exact branch point. */
  get ancestryComplete(): boolean {
    return this.ancestry?.complete ?? false
  }

  /**
   * Adds older timelines that the primary's `timeline` descends from, and where it branched off from each one.
   * Changes nothing if the primary writes another timeline by now.
   */
  learnAncestry(timeline: string, ancestors: readonly Ancestor[], complete: boolean): void {
    if (this.ancestry?.timeline === timeline) this.ancestry.learn(ancestors, complete)
  }

  /**
   * An upper bound on the replication lag of `node`, in milliseconds: how long ago the primary was at the node's position. 0
   * for the primary; `undefined` if it is not known.
   */
  stalenessMs(node: Node, now: number): number | undefined {
    if (node === this.primary) return 0
    if (node.position.applied === undefined || node.position.timeline === undefined || node.position.timeline !== this.timeline)
      return undefined
    const at = this.term ? this.numbering!.freshAt(node.position.executed!) : this.log.lastTimeAtOrBefore(node.position.applied)
    return at === undefined ? undefined : now - at
  }

  /**
   * In about how many milliseconds `node` will have applied `offset`. `Infinity` when the node has another timeline.
   * This is an estimate. It decides whether waiting is worth it, and never what a read may see. `others`: further
   * positions that the node must have applied. Default: none.
   */
  expectedWaitMs(node: Node, timeline: string, offset: bigint, now: number, others?: Position): number {
    if (others !== undefined) {
      return Math.max(
        ...[{ lineage: timeline, offset }, ...others.entries].map(each =>
          this.expectedWaitMs(node, each.lineage, each.offset, now),
        ),
      )
    }
    if (node.position.hasApplied(timeline, offset)) return 0
    const applied = node.position.timeline === timeline ? node.position.applied : this.appliedOn(node)?.offsetIn(timeline)
    if (applied === undefined) return Number.POSITIVE_INFINITY
    return node.replay.estimateMs(this.#logOf(timeline) ?? this.log, applied, offset, now)
  }

  /** The primary's position, as far as is known. */
  get reached(): Position {
    if (this.term !== undefined) return this.term.reached
    const { newest } = this.log
    return this.timeline === undefined || newest === undefined ? Position.zero : Position.at(this.timeline, newest)
  }

  /**
   * @internal The position in the primary's last answer. It includes every commit that was acknowledged before the primary's
   * `locatedAt`. `undefined`: there is no usable primary.
   */
  get polledPosition(): Position | undefined {
    const { primary, timeline } = this
    if (primary?.usable !== true || timeline === undefined || primary.position.timeline !== timeline) return undefined
    if (primary.position.applied === undefined) return undefined

    const snapshot = primary.position.executed && this.numbering?.term?.last
    return snapshot ? this.positionOf(snapshot) : Position.at(timeline, primary.position.applied)
  }

  /** Whether the replica `node` has not yet applied everything up to the newest known position of the primary. */
  isBehind(node: Node): boolean {
    if (this.term !== undefined) return node.role === 'replica' && this.appliedOn(node)?.includes(this.reached) !== true
    const { newest } = this.log
    return (
      node.role === 'replica' && newest !== undefined && (node.position.applied === undefined || node.position.applied < newest)
    )
  }

  /** @internal How far the server that gave this answer has applied the primary's logs. `undefined`: that cannot be told. */
  protected progressOf({ role, system, epoch, applied, executed, tornAt }: Observation): Progress[] | undefined {
    const { term, log, timeline, flushed } = this
    if (role === 'primary') return []
    if (timeline === undefined || log.newest === undefined) return undefined
    if (executed !== undefined)
      return term && Array.from(term.logs, ([each, own]) => [own, numberIn(executed.applied, term.uuids.get(each)!)])
    if (applied === undefined) return undefined
    // A standby without a WAL receiver names no timeline. On whichever it is, it lacks what lies beyond its LSN.
    const followed = epoch === undefined ? timeline : lineageOf(system, epoch)
    if (followed !== timeline) return isLater(timeline, followed) ? [[log, -1n]] : undefined
    // A quiet primary keeps records without a commit to itself for seconds. It may also keep the second half of one.
    if (tornAt !== undefined && tornAt === flushed && tornAt < log.newest) return undefined
    return flushed !== undefined && applied >= flushed ? [] : [[log, applied]]
  }

  /** @internal The present primary's term. `undefined` without GTIDs. */
  protected get term() {
    const term = this.numbering?.term
    return term !== undefined && term.timeline === this.timeline ? term : undefined
  }

  #logOf(timeline: string): PrimaryLog | undefined {
    return timeline === this.timeline ? this.log : this.term?.logs.get(timeline)
  }
}
