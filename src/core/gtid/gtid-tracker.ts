/**
 * Turns the GTID sets of MySQL and MariaDB into positions, and decides which replicas' GTID sets can be trusted.
 *
 * **The problem.** A GTID is a source UUID and a transaction number, such as `A:7`. (On MariaDB, read "domain and server
 * id" for "source UUID".) These servers have no timelines, and keep no record of promotions. A server that loses its last
 * commits gives their GTIDs to new ones. So a GTID alone does not name a write. A position therefore names a source UUID
 * *in one incarnation of the primary*. The rest of the core treats that pair as a timeline. A fence may have several.
 *
 * **Example.**
 *
 * 1. A user's write gets `A:8`. Replica B has applied `A:1-5`, and replica C `A:1-8`.
 * 2. A dies, and B is promoted. B's *term* begins. B has *inherited* `A:1-5`, and commits under its *own* source UUID.
 * 3. B lacks `A:8`, so the write is reported as possibly lost. That holds even if A returns and uses `A:8` again.
 * 4. C has GTIDs that the primary lacks. C has diverged, and serves nothing.
 *
 * **Order of reading.**
 *
 * 1. `position/executed.ts`: how a position names a GTID.
 * 2. `term.ts`: the present primary, and its *GTID snapshots* (answers to the position query).
 * 3. This file: `Cluster` calls `observe` for each answer, `accept` for the primary, and then `compare` for each replica.
 * 4. `replica-gtids.ts`: has a replica diverged?
 * 5. `former-incarnations.ts`: has a failover kept a write?
 * 6. `hidden-gaps.ts`: commits that a MariaDB replica has skipped.
 *
 * **Positions stay short.** A primary may have inherited hundreds of source UUIDs. A position leaves one out if every
 * replica has its commits. A replica that is new, or has lost data, must apply them before it counts (`replica-gtids.ts`).
 *
 * **Known limits.**
 *
 * - If a crash takes those omitted commits from the primary, the loss is not reported.
 * - A process cannot notice GTIDs that were used again before its first snapshot of the new primary.
 */

import type { Node } from '../node/node.ts'
import { incarnationPart, timelineIn, writesOf } from '../position/executed.ts'
import type { Verdict } from '../position/failover-verdict.ts'
import { Position, type PositionEntry } from '../position/position.ts'
import type { PrimaryLog } from '../position/primary-log.ts'
import type { Executed } from '../position/timeline.ts'
import { RecentMap } from '../support/recent-map.ts'
import { FormerIncarnations } from './former-incarnations.ts'
import { HiddenGaps } from './hidden-gaps.ts'
import { hasAll, ReplicaGtids } from './replica-gtids.ts'
import { type GtidSnapshot, hasLostGtids, numberIn, Term } from './term.ts'

const MAX_INCARNATIONS = 256

export class GtidTracker {
  /** `undefined`: no primary has been seen. */
  term: Term | undefined
  readonly #nodes: readonly Node[]
  readonly #log: PrimaryLog
  readonly #replicas = new WeakMap<Node, ReplicaGtids>()
  /** The same records by incarnation. So a server keeps its record when it answers at another address. */
  readonly #byIncarnation = new RecentMap<string, ReplicaGtids>(MAX_INCARNATIONS)
  readonly #former = new FormerIncarnations()
  readonly #gaps = new HiddenGaps()
  /**
   * When the last commit was sent that suggests a reset ({@link noteCommit}). No replica is trusted until the primary's
   * next snapshot.
   */
  #resetSuspectedAt = Number.NEGATIVE_INFINITY
  /** The last transaction number seen on a primary, for the source UUID of each server that has taken writes. */
  readonly #written = new Map<string, bigint>()

  constructor(nodes: readonly Node[], log: PrimaryLog) {
    this.#nodes = nodes
    this.#log = log
  }

  /** Takes in a node's answer. A replica's position counts only after {@link compare}. */
  observe(node: Node, seen: GtidSnapshot): void {
    const { executed } = seen
    if (node.balanced) return

    node.position.noteGtids(executed, seen)
    // A server that takes writes is compared, too: it may be a replica again later.
    const isSame = (each: ReplicaGtids | undefined) => each?.seen.executed.server === executed.server
    const known = [this.#replicas.get(node), this.#byIncarnation.get(seen.incarnation)].find(isSame)
    if (known !== undefined && known !== this.#replicas.get(node) && this.term !== undefined) known.begin(this.term)
    known?.enter(seen)
    this.#keep(node, known ?? new ReplicaGtids(seen))
    for (const each of this.#nodes) this.#replicas.get(each)?.noteLostGtids(seen)
    if (seen.role === 'primary') for (const uuid of executed.own) if (!this.#written.has(uuid)) this.#written.set(uuid, 0n)
    const timeline = writesOf(seen)
    const applied = timeline === undefined ? undefined : numberIn(executed.highest, executed.own[0]!)
    node.position.credit(timeline, applied, undefined)
  }

  /** Takes in the newest answer of the server that is used as the primary. Returns its timeline. */
  accept(node: Node, seen: GtidSnapshot): string {
    const previous = this.term
    if (previous === undefined || previous.timeline !== writesOf(seen) || hasLostGtids(previous.last, seen)) {
      this.#log.clear()
      const term = new Term(seen, previous?.last, this.#log, this.#written)
      this.term = term
      if (previous !== undefined) this.#former.succeed(previous.incarnationHash, term)
      this.#former.limit(this.#gaps.of(seen.incarnation))
      this.#gaps.succeed(seen, this.#replicas.get(node)?.extra ?? new Map(), this.#nodes)
      for (const each of this.#nodes) this.#replicas.get(each)?.begin(term)
    } else if (previous.last !== seen) previous.enter(seen)

    for (const uuid of seen.executed.own) this.#written.set(uuid, numberIn(seen.executed.applied, uuid))
    // The primary defines which commit a GTID names. So forget any divergence from its time as a replica.
    this.#keep(node, new ReplicaGtids(seen))
    node.position.credit(node.position.timeline, node.position.applied, this.term!.uuids)
    return this.term!.timeline
  }

  /**
   * Takes in the position of a commit that was sent at `sentAt`, and suspends the replicas if it suggests a reset.
   *
   * After RESET BINARY LOGS AND GTIDS, or RESET MASTER, a running primary counts from 1 again. Each replica then seems to
   * have every new commit. A commit shows the reset before any poll does: its GTID is below one that the primary already
   * had. The primary's next snapshot then decides.
   */
  noteCommit(timeline: string, offset: bigint, sentAt: number): void {
    const { term } = this
    const uuid = term?.uuids.get(timeline)
    if (uuid === undefined || !term!.isOwn(uuid)) return
    const { executed, receivedAt } = term!.last
    if (receivedAt > sentAt || offset >= numberIn(executed.applied, uuid)) return
    this.#resetSuspectedAt = Math.max(this.#resetSuspectedAt, sentAt)
    for (const node of this.#nodes) if (node.role === 'replica') this.compare(node)
  }

  /** Compares a replica with the primary, and sets its position. */
  compare(node: Node): void {
    const { term } = this
    const replica = this.#replicas.get(node)
    if (replica === undefined || term === undefined) return
    replica.compare(term, this.#isErrant)
    const { seen } = replica
    const isTrusted = replica.isTrusted && !this.#suspectsReset && this.#gapOf(node) === undefined
    if (isTrusted)
      node.position.credit(term.timeline, numberIn(seen.executed.applied, term.uuids.get(term.timeline)!), term.uuids)
    else node.position.credit(undefined, undefined, undefined)
  }

  /** Why a replica must not be used, by the last comparison. */
  problemOf(node: Node): string | undefined {
    return node.role === 'replica' ? (this.#replicas.get(node)?.problem ?? this.#gapOf(node)) : undefined
  }

  /** Whether the primary's next answer may let a replica serve. */
  get awaitsPrimary(): boolean {
    return this.#suspectsReset || this.#nodes.some(node => node.role === 'replica' && this.#replicas.get(node)?.awaitsPrimary)
  }

  verdict(timeline: string, offset: bigint): Verdict {
    return this.term === undefined ? 'unknown' : this.#former.verdict(timeline, offset, this.term)
  }

  /**
   * Whether a position may come from a later primary than the present one. Incarnations have no order, so this is true for
   * every position that is not known to be preserved.
   *
   * Transaction number 0 is always preserved, but may stand for an in-doubt commit. So the result is also true while that
   * incarnation still answers: the server may have been promoted since its last poll.
   */
  mayBeLater({ lineage, offset }: PositionEntry): boolean {
    if (this.verdict(lineage, offset) !== 'preserved') return true
    const incarnationHash = incarnationPart(lineage)
    if (offset !== 0n || incarnationHash === this.term!.incarnationHash) return false
    return this.#nodes.some(
      ({ health, incarnation }) => health.reachable && incarnationPart(timelineIn('', incarnation!)) === incarnationHash,
    )
  }

  /** Up to which number the primary has the commits of an earlier timeline. `undefined`: not known. */
  keptOf(timeline: string): bigint | undefined {
    return this.term && this.#former.keptOf(timeline, this.term)
  }

  /** Records that all nodes were polled at `since` or later. This process must have received `position` before `since`. */
  confirm({ entries }: Position, since: number): void {
    const { term } = this
    if (term === undefined || term.last.sentAt < since) return
    // An incarnation that still takes writes is no former one.
    const writing = this.#nodes
      .filter(node => node.role === 'primary' && node.health.reachable)
      .map(node => incarnationPart(node.position.timeline ?? ''))
    for (const { lineage } of entries) if (!writing.includes(incarnationPart(lineage))) this.#former.confirm(lineage, term)
  }

  /** Translates a preserved position into a timeline of the present term. */
  translate({ lineage, offset }: PositionEntry): PositionEntry {
    const term = this.term!
    const renamed = term.renamed(lineage)
    const uuid = term.uuids.get(renamed)
    // If a former primary never committed, no GTID set has its source UUID. No replica could reach a position that names it.
    if (offset === 0n) return { lineage: renamed === lineage && uuid !== undefined ? lineage : term.timeline, offset }
    if (uuid === undefined || !this.#isInheritedByAll(uuid, offset)) return { lineage: renamed, offset }
    // The first commit of this term stands for the inherited commits. So a later failover that loses them is still noticed.
    const next = numberIn(term.first.executed.highest, term.uuids.get(term.timeline)!) + 1n
    const stands = this.#nodes.every(node => !this.#isUsableReplica(node) || node.position.hasApplied(term.timeline, next))
    return stands && next <= (this.#log.newest ?? 0n) ? { lineage: term.timeline, offset: next } : { lineage: renamed, offset }
  }

  /** A position that includes everything that the server had committed or shown when it gave this answer. */
  positionOf({ executed, role, incarnation }: GtidSnapshot): Position | undefined {
    const { term } = this
    const { own, highest } = executed
    const isWriter = role === 'primary'
    if (!isWriter && term === undefined) return undefined

    const named = isWriter ? own : term!.last.executed.own
    // The snapshot may be older than this term. Then its GTIDs may name lost commits.
    const isUnproven = !isWriter && term!.before !== undefined && !this.#isTrusted(incarnation)
    const entries: PositionEntry[] = []
    for (const uuid of new Set([named[0]!, ...highest.keys()])) {
      const offset = numberIn(highest, uuid)
      if (!named.includes(uuid) && (this.#isInheritedByAll(uuid, offset) || (!isWriter && this.#isErrant(uuid, executed))))
        continue
      // GTIDs that the primary lacks are named by the replica's incarnation. The primary's would make them count as preserved.
      const isItsOwn = isWriter || isUnproven || (!named.includes(uuid) && term!.lacks(executed, uuid))
      entries.push({ lineage: isItsOwn ? timelineIn(uuid, incarnation) : term!.timelineOf(uuid), offset })
    }

    return Position.of(entries)
  }

  /** How far a server has applied the primary's own source UUIDs. */
  appliedBy({ applied }: Executed): Position {
    const { logs, uuids } = this.term!
    let position = Position.zero
    for (const timeline of logs.keys()) position = position.join(Position.at(timeline, numberIn(applied, uuids.get(timeline)!)))
    return position
  }

  /**
   * @internal The commits of other sources that a server has applied and the primary was not seen to have, such as those of an
   * unknown successor. They are named by source UUID, so the result is only for comparing servers.
   */
  appliedFromOthers(executed: Executed): Position {
    const term = this.term!
    const isOfOther = (uuid: string) => !term.isOwn(uuid) && term.lacks(executed, uuid) && !this.#isErrant(uuid, executed)
    const uuids = [...executed.applied.keys()].filter(isOfOther)
    return Position.of(uuids.map(uuid => ({ lineage: timelineIn(uuid, ''), offset: numberIn(executed.applied, uuid) })))
  }

  /** Whether the answer of a server behind a balanced address proves that it had applied `position`. */
  proves({ executed }: GtidSnapshot, entries: readonly PositionEntry[]): boolean {
    const { term } = this
    // Such a server has no `ReplicaGtids`. So if a GTID was used twice, the server may have either commit.
    if (term === undefined || term.reusedUuids.length > 0 || this.#suspectsReset) return false
    if (this.#nodes.some(node => this.#replicas.get(node)?.hasReused || this.#gapOf(node) !== undefined)) return false
    for (const uuid of executed.highest.keys()) {
      if (!term.isOwn(uuid) && term.lacks(executed, uuid) && !this.#isErrant(uuid, executed)) return false
    }
    const has = ({ lineage, offset }: PositionEntry) =>
      term.uuids.has(lineage) && numberIn(executed.applied, term.uuids.get(lineage)!) >= offset
    return entries.every(has) && hasAll(executed.applied, term.base())
  }

  /** The last time at which the primary had no more than this server has now. `undefined`: not known. */
  freshAt({ applied }: Executed): number | undefined {
    const { logs, uuids } = this.term!
    let earliest = Number.POSITIVE_INFINITY
    for (const [timeline, log] of logs) {
      const time = log.lastTimeAtOrBefore(numberIn(applied, uuids.get(timeline)!))
      if (time === undefined) return undefined
      earliest = Math.min(earliest, time)
    }
    return earliest
  }

  /** How many commits a server lacks that the primary is known to have. */
  missingOn({ applied }: Executed): number | undefined {
    const { term } = this
    if (term === undefined) return undefined
    let missing = 0n
    for (const [timeline, uuid] of term.uuids) {
      const newest = term.logs.get(timeline)?.newest ?? numberIn(term.last.executed.applied, uuid)
      if (newest > numberIn(applied, uuid)) missing += newest - numberIn(applied, uuid)
    }
    return Number(missing)
  }

  get #suspectsReset(): boolean {
    return this.term !== undefined && this.term.last.sentAt <= this.#resetSuspectedAt
  }

  #gapOf({ incarnation }: Node): string | undefined {
    return this.term && this.#gaps.problemOf(incarnation, this.term.last.incarnation)
  }

  #keep(node: Node, replica: ReplicaGtids): void {
    this.#replicas.set(node, replica)
    this.#byIncarnation.set(replica.seen.incarnation, replica)
  }

  /** Whether the primary had inherited the commits up to this number when its term began, and every replica has them. */
  #isInheritedByAll(uuid: string, number: bigint): boolean {
    const { term } = this
    if (term === undefined || term.isOwn(uuid) || numberIn(term.first.executed.applied, uuid) < number) return false
    return this.#nodes.every(node => !this.#isUsableReplica(node) || numberIn(node.position.executed!.applied, uuid) >= number)
  }

  /** Whether this incarnation's GTIDs name the same commits as the primary's. The server may be behind a balanced address. */
  #isTrusted(incarnation: string): boolean {
    const node = this.#nodes.find(each => each.position.executed !== undefined && each.incarnation === incarnation)
    return node === undefined ? this.term!.reusedUuids.length === 0 : node.position.timeline === this.term!.timeline
  }

  #isUsableReplica({ role, usable, position }: Node): boolean {
    return role === 'replica' && usable && position.executed !== undefined
  }

  /**
   * Whether the source UUID has only errant transactions: commits made directly on this replica, such as a FLUSH statement.
   * The replica has not diverged by those, unless it shares no source UUID with the primary.
   */
  readonly #isErrant = (uuid: string, { own, highest }: Executed): boolean => {
    const primary = this.term!.last.executed.highest
    if (!own.includes(uuid) || primary.has(uuid) || this.#written.has(uuid)) return false
    return primary.size === 0 || [...highest.keys()].some(each => primary.has(each))
  }
}
