/**
 * What a node's data are proven to contain. Only `Cluster` changes it, and its `GtidTracker` for servers with GTIDs.
 *
 * **The problem.** A read needs a server that has the user's writes. A position query before each read would add a round
 * trip. So the last answer is remembered. A remembered position is a lower bound only on its timeline, and only within
 * one *incarnation*: one unbroken run of a server on its data directory.
 *
 * **Example.**
 *
 * 1. A standby reports LSN 500 on timeline 1. {@link NodePosition.hasApplied} is true for a write at LSN 480 of that timeline.
 * 2. The standby loses its primary, and names no timeline any more. LSN 500 stays proven, so the standby goes on serving.
 * 3. The standby restarts, perhaps from an older backup. {@link NodePosition.noteLsn} forgets LSN 500.
 */

import type { Executed, Observation } from '../position/timeline.ts'

export class NodePosition {
  /**
   * The name of the timeline that `applied` belongs to. On PostgreSQL, it consists of the system identifier and the
   * timeline ID. With GTIDs, it is one source UUID in one incarnation of the primary. `undefined`: not known, so
   * the node counts as behind.
   */
  timeline: string | undefined
  /** The LSN up to which the node's readers see all writes. With GTIDs: the transaction number in `timeline`. */
  applied: bigint | undefined
  /** When this process sent the last query that the node answered with a position. */
  locatedAt = Number.NEGATIVE_INFINITY
  /** The LSN in the node's last answer, even if that answer named no timeline. It proves nothing by itself. */
  reported: bigint | undefined
  /** Whether the node's last answer named a timeline. A standby's does only while it has a WAL receiver. */
  namesTimeline = false
  /** The newest timeline ID that the node is known to have followed, or to have a record of. */
  record: number | undefined

  /** The node's last reported GTID set. `undefined`: the server has no GTIDs. */
  executed: Executed | undefined
  /** The source UUID (*origin*) in `executed` that each timeline names. `undefined`: the node's GTID set proves nothing now. */
  origins: ReadonlyMap<string, string> | undefined
  /** When the node was first seen to replicate from its present source, after another one. On PostgreSQL: with a new WAL receiver. */
  pointedAt = Number.NEGATIVE_INFINITY
  /** When the node was first seen to replicate from its present source, even if that was its first answer. */
  sourceSince = Number.POSITIVE_INFINITY

  /** The number of the newest decision about the primary that is stored in this node's data (`succession.ts`). 0: none. */
  decided = 0
  /** When `decided` was queried. */
  toldAt = Number.NEGATIVE_INFINITY

  readonly #balanced: boolean
  #receiver: Pick<Observation, 'incarnation' | 'receiverPid' | 'sentAt'> | undefined

  constructor(balanced: boolean) {
    this.#balanced = balanced
  }

  /** Whether it is *proven* that the node has applied `timeline` up to `offset` (rule 1 in ARCHITECTURE.md). */
  hasApplied(timeline: string, offset: bigint): boolean {
    const uuid = this.origins?.get(timeline)
    if (uuid !== undefined) return (this.executed!.applied.get(uuid) ?? 0n) >= offset
    return this.timeline === timeline && this.applied !== undefined && this.applied >= offset
  }

  noteLocated(sentAt: number): void {
    this.locatedAt = sentAt
  }

  /**
   * Records the position from the node's latest response, or `undefined` if it contained none. `isSameIncarnation`: the node
   * has neither restarted nor changed its role since its previous response.
   */
  noteLsn(timeline: string | undefined, applied: bigint | undefined, isSameIncarnation: boolean): void {
    this.forgetGtids()
    this.reported = applied
    this.namesTimeline = timeline !== undefined
    if (this.#balanced) {
      // The next connection may reach another server, so nothing is remembered.
      this.timeline = this.applied = undefined
    } else if (timeline === undefined || applied === undefined) {
      // Unknown means not caught up. But until the node restarts its position only grows, so a proven position stays
      // proven.
      if (!isSameIncarnation) this.timeline = this.applied = undefined
    } else if (!isSameIncarnation || this.timeline !== timeline || this.applied === undefined || this.applied < applied) {
      this.timeline = timeline
      this.applied = applied
    }
  }

  /** Records an LSN that was proven later than its answer arrived. It counts only on the node's present timeline. */
  advance(timeline: string, applied: bigint): void {
    if (this.timeline === timeline && !this.hasApplied(timeline, applied)) this.applied = applied
  }

  /** Records the timeline of a server that refuses to tell its position. */
  noteTimelineOnly(timeline: string | undefined): void {
    this.timeline = timeline
  }

  /** Raises `record`. After a restart or a change of role, only this answer counts. */
  noteRecord({ record, epoch }: Observation, isSameIncarnation: boolean): void {
    const earlierRecord = isSameIncarnation ? this.record : undefined
    this.record = Math.max(earlierRecord ?? 0, record ?? 0, epoch ?? 0)
  }

  /** Records a standby's WAL receiver, if this is the newest answer that reports one. Another source needs another receiver. */
  noteReceiver(seen: Observation): void {
    const known = this.#receiver
    if (seen.receiverPid === undefined || seen.sentAt < (known?.sentAt ?? seen.sentAt)) return

    this.#receiver = seen
    if (known?.receiverPid === seen.receiverPid && known.incarnation === seen.incarnation) return
    if (known !== undefined) this.pointedAt = seen.sentAt
    this.sourceSince = seen.receivedAt
  }

  /** Records a GTID set and its source. What the set proves is decided by {@link credit}. */
  noteGtids(executed: Executed, { sentAt, receivedAt }: Observation): void {
    if (this.executed !== undefined && executed.source !== this.executed.source) this.pointedAt = sentAt
    if (executed.source !== this.executed?.source) this.sourceSince = receivedAt
    this.executed = executed
  }

  /** Sets what the node's GTID set proves, after a comparison with the primary's. `undefined`: nothing. */
  credit(timeline: string | undefined, applied: bigint | undefined, origins: ReadonlyMap<string, string> | undefined): void {
    this.timeline = timeline
    this.applied = applied
    this.origins = origins
  }

  /** Takes the stored decision from an answer. One that was not asked for it keeps the known number, within one incarnation. */
  noteDecision({ decided, sentAt }: Observation, isSameIncarnation: boolean): void {
    if (decided !== undefined) this.toldAt = sentAt
    this.decided = decided ?? (isSameIncarnation ? this.decided : 0)
  }

  /** Records that this process has stored a decision on the server. */
  noteStoredDecision(number: number): void {
    this.decided = Math.max(this.decided, number)
  }

  /** For a node of another database system, whose decisions say nothing about this one. */
  forgetDecision(): void {
    this.decided = 0
  }

  forgetGtids(): void {
    this.executed = this.origins = undefined
  }
}
