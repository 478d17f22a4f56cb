/**
 * What this process knows of servers with numbered commits (`position/executed.ts`), and how their vectors become
 * positions. Everything else in the core then works as with one log.
 *
 * **Positions stay short.** A primary may have inherited hundreds of origins. A position leaves one out if every replica
 * has its commits. A replica that is new, or has lost data, must apply them before it counts (`replica-gtids.ts`).
 */

import type { Node } from '../node/node.js'
import { lifePart, lineageIn, writesOf } from '../position/executed.js'
import type { Verdict } from '../position/failover-verdict.js'
import type { Executed } from '../position/lineage.js'
import { Position, type PositionEntry } from '../position/position.js'
import type { PrimaryLog } from '../position/primary-log.js'
import { RecentMap } from '../support/recent-map.js'
import { FormerLives } from './former-incarnations.js'
import { HiddenGaps } from './hidden-gaps.js'
import { Follower, hasAll } from './replica-gtids.js'
import { hasFallen, type Look, numberIn, Reign } from './term.js'

const MAX_LIVES = 256

export class Numbering {
  /** `undefined`: no primary has been seen. */
  reign: Reign | undefined
  readonly #nodes: readonly Node[]
  readonly #log: PrimaryLog
  readonly #followers = new WeakMap<Node, Follower>()
  /** The same by the server's life. So what is known of a server stays with it when it answers at another address. */
  readonly #byLife = new RecentMap<string, Follower>(MAX_LIVES)
  readonly #former = new FormerLives()
  readonly #gaps = new HiddenGaps()
  /** When a commit was sent that got too small a number. Until a later look at the primary, no replica's numbers count. */
  #doubtedAt = Number.NEGATIVE_INFINITY
  /** For the origins of all servers that have taken writes: the last number that was seen on a primary. */
  readonly #written = new Map<string, bigint>()

  constructor(nodes: readonly Node[], log: PrimaryLog) {
    this.#nodes = nodes
    this.#log = log
  }

  /** Takes in a node's answer. A replica's position counts only after {@link compare}. */
  observe(node: Node, seen: Look): void {
    const { executed } = seen
    if (node.balanced) return
    if (node.executed !== undefined && executed.source !== node.executed.source) node.pointedAt = seen.sentAt
    node.executed = executed
    // A server that takes writes is compared, too: it may be a replica again later.
    const isSame = (each: Follower | undefined) => each?.seen.executed.server === executed.server
    const known = [this.#followers.get(node), this.#byLife.get(seen.incarnation)].find(isSame)
    if (known !== undefined && known !== this.#followers.get(node) && this.reign !== undefined) known.begin(this.reign)
    known?.enter(seen)
    this.#keep(node, known ?? new Follower(seen))
    for (const each of this.#nodes) this.#followers.get(each)?.noteAuthor(seen)
    if (seen.role === 'primary') for (const origin of executed.own) if (!this.#written.has(origin)) this.#written.set(origin, 0n)
    node.lineage = writesOf(seen)
    node.applied = node.lineage === undefined ? undefined : numberIn(executed.highest, executed.own[0]!)
    node.origins = undefined
  }

  /** Takes in the newest answer of the server that is used as the primary. Returns its lineage. */
  accept(node: Node, seen: Look): string {
    const previous = this.reign
    if (previous === undefined || previous.lineage !== writesOf(seen) || hasFallen(previous.last, seen)) {
      this.#log.clear()
      const reign = new Reign(seen, previous?.last, this.#log, this.#written)
      this.reign = reign
      if (previous !== undefined) this.#former.succeed(previous.life, reign)
      this.#former.limit(this.#gaps.of(seen.incarnation))
      this.#gaps.succeed(seen, this.#followers.get(node)?.extra ?? new Map(), this.#nodes)
      for (const each of this.#nodes) this.#followers.get(each)?.begin(reign)
    } else if (previous.last !== seen) previous.enter(seen)
    for (const origin of seen.executed.own) this.#written.set(origin, numberIn(seen.executed.applied, origin))
    // The primary defines what the numbers mean, whatever it had as a replica.
    this.#keep(node, new Follower(seen))
    node.origins = this.reign!.origins
    return this.reign!.lineage
  }

  /**
   * Takes in the position of a commit that was sent at `sentAt`. After RESET BINARY LOGS AND GTIDS, or RESET MASTER, a running
   * primary counts from 1 again, and each replica seems to have every new commit. The commit's own number shows that before
   * any poll does: it is smaller than one that the primary had before. The next look at the primary then decides.
   */
  noteCommit(lineage: string, offset: bigint, sentAt: number): void {
    const { reign } = this
    const origin = reign?.origins.get(lineage)
    if (origin === undefined || !reign!.isOwn(origin)) return
    const { executed, receivedAt } = reign!.last
    if (receivedAt > sentAt || offset >= numberIn(executed.applied, origin)) return
    this.#doubtedAt = Math.max(this.#doubtedAt, sentAt)
    for (const node of this.#nodes) if (node.role === 'replica') this.compare(node)
  }

  /** Compares a replica with the primary, and sets its position. */
  compare(node: Node): void {
    const { reign } = this
    const follower = this.#followers.get(node)
    if (follower === undefined || reign === undefined) return
    follower.compare(reign, this.#isErrant)
    const { seen } = follower
    const isBelieved = follower.isBelieved && !this.#isDoubted && this.#gapOf(node) === undefined
    node.lineage = isBelieved ? reign.lineage : undefined
    node.applied = isBelieved ? numberIn(seen.executed.applied, reign.origins.get(reign.lineage)!) : undefined
    node.origins = isBelieved ? reign.origins : undefined
  }

  /** Why a replica must not be used, by the last comparison. */
  problemOf(node: Node): string | undefined {
    return node.role === 'replica' ? (this.#followers.get(node)?.problem ?? this.#gapOf(node)) : undefined
  }

  /** Whether the primary's next answer may let a replica serve. */
  get awaitsPrimary(): boolean {
    return this.#isDoubted || this.#nodes.some(node => node.role === 'replica' && this.#followers.get(node)?.awaitsPrimary)
  }

  verdict(lineage: string, offset: bigint): Verdict {
    return this.reign === undefined ? 'unknown' : this.#former.verdict(lineage, offset, this.reign)
  }

  /**
   * Whether a position may come from a later primary than the present one. Lives of servers have no order, so that holds for
   * every position that is not known to be preserved. The number 0 is always preserved, but may stand for a commit in doubt.
   * So it counts while its server still answers in that life: it may have been promoted since it was asked.
   */
  mayBeLater({ lineage, offset }: PositionEntry): boolean {
    if (this.verdict(lineage, offset) !== 'preserved') return true
    const life = lifePart(lineage)
    if (offset !== 0n || life === this.reign!.life) return false
    return this.#nodes.some(({ reachable, incarnation }) => reachable && lifePart(lineageIn('', incarnation!)) === life)
  }

  /** Up to which number the primary has the commits of an earlier lineage. `undefined`: not known. */
  keptOf(lineage: string): bigint | undefined {
    return this.reign && this.#former.keptOf(lineage, this.reign)
  }

  /** Records that all nodes were asked at `since` or later, after `position` was met. */
  confirm({ entries }: Position, since: number): void {
    const { reign } = this
    if (reign === undefined || reign.last.sentAt < since) return
    // A life that still takes writes is no former one.
    const writing = this.#nodes
      .filter(node => node.role === 'primary' && node.reachable)
      .map(node => lifePart(node.lineage ?? ''))
    for (const { lineage } of entries) if (!writing.includes(lifePart(lineage))) this.#former.confirm(lineage, reign)
  }

  /** A preserved position, as the present reign names it. */
  translate({ lineage, offset }: PositionEntry): PositionEntry {
    const reign = this.reign!
    const renamed = reign.renamed(lineage)
    const origin = reign.origins.get(renamed)
    // A former primary that never committed has left no origin. No replica would ever report one of its name.
    if (offset === 0n) return { lineage: renamed === lineage && origin !== undefined ? lineage : reign.lineage, offset }
    if (origin === undefined || !this.#isEverywhere(origin, offset)) return { lineage: renamed, offset }
    // A commit of this reign stands for the inherited ones. So a later failover that loses them is still noticed.
    const next = numberIn(reign.first.executed.highest, reign.origins.get(reign.lineage)!) + 1n
    const stands = this.#nodes.every(node => !this.#counts(node) || node.hasApplied(reign.lineage, next))
    return stands && next <= (this.#log.newest ?? 0n) ? { lineage: reign.lineage, offset: next } : { lineage: renamed, offset }
  }

  /** A position that includes everything that the server had committed or shown when it gave this answer. */
  positionOf({ executed, role, incarnation }: Look): Position | undefined {
    const { reign } = this
    const { own, highest } = executed
    const isWriter = role === 'primary'
    if (!isWriter && reign === undefined) return undefined
    const named = isWriter ? own : reign!.last.executed.own
    // The answer may be older than this reign, and its numbers those of lost commits.
    const isUnproven = !isWriter && reign!.before !== undefined && !this.#isBelieved(incarnation)
    const entries: PositionEntry[] = []
    for (const origin of new Set([named[0]!, ...highest.keys()])) {
      const offset = numberIn(highest, origin)
      if (!named.includes(origin) && (this.#isEverywhere(origin, offset) || (!isWriter && this.#isErrant(origin, executed))))
        continue
      // What a replica has beyond the primary gets the name of its own life, so that it is judged.
      const isItsOwn = isWriter || isUnproven || (!named.includes(origin) && reign!.lacks(executed, origin))
      entries.push({ lineage: isItsOwn ? lineageIn(origin, incarnation) : reign!.lineageOf(origin), offset })
    }
    return Position.of(entries)
  }

  /** How far a server has applied the primary's own origins. */
  appliedBy({ applied }: Executed): Position {
    const { logs, origins } = this.reign!
    let position = Position.zero
    for (const lineage of logs.keys()) position = position.join(Position.at(lineage, numberIn(applied, origins.get(lineage)!)))
    return position
  }

  /** Whether the answer of a server behind a balanced address proves that it had applied `position`. */
  proves({ executed }: Look, entries: readonly PositionEntry[]): boolean {
    const { reign } = this
    // Nothing is remembered of such a server, so nothing says which commits its numbers name if they are used twice.
    if (reign === undefined || reign.fallen.length > 0 || this.#isDoubted) return false
    if (this.#nodes.some(node => this.#followers.get(node)?.hasReused || this.#gapOf(node) !== undefined)) return false
    for (const origin of executed.highest.keys()) {
      if (!reign.isOwn(origin) && reign.lacks(executed, origin) && !this.#isErrant(origin, executed)) return false
    }
    const has = ({ lineage, offset }: PositionEntry) =>
      reign.origins.has(lineage) && numberIn(executed.applied, reign.origins.get(lineage)!) >= offset
    return entries.every(has) && hasAll(executed.applied, reign.base())
  }

  /** The last time at which the primary had no more than this server has now. `undefined`: not known. */
  freshAt({ applied }: Executed): number | undefined {
    const { logs, origins } = this.reign!
    let earliest = Number.POSITIVE_INFINITY
    for (const [lineage, log] of logs) {
      const time = log.lastTimeAtOrBefore(numberIn(applied, origins.get(lineage)!))
      if (time === undefined) return undefined
      earliest = Math.min(earliest, time)
    }
    return earliest
  }

  /** How many commits a server lacks that the primary is known to have. */
  missingOn({ applied }: Executed): number | undefined {
    const { reign } = this
    if (reign === undefined) return undefined
    let missing = 0n
    for (const [lineage, origin] of reign.origins) {
      const newest = reign.logs.get(lineage)?.newest ?? numberIn(reign.last.executed.applied, origin)
      if (newest > numberIn(applied, origin)) missing += newest - numberIn(applied, origin)
    }
    return Number(missing)
  }

  get #isDoubted(): boolean {
    return this.reign !== undefined && this.reign.last.sentAt <= this.#doubtedAt
  }

  #gapOf({ incarnation }: Node): string | undefined {
    return this.reign && this.#gaps.problemOf(incarnation, this.reign.last.incarnation)
  }

  #keep(node: Node, follower: Follower): void {
    this.#followers.set(node, follower)
    this.#byLife.set(follower.seen.incarnation, follower)
  }

  /** Whether the primary had inherited the commits up to this number when its reign began, and every replica has them. */
  #isEverywhere(origin: string, number: bigint): boolean {
    const { reign } = this
    if (reign === undefined || reign.isOwn(origin) || numberIn(reign.first.executed.applied, origin) < number) return false
    return this.#nodes.every(node => !this.#counts(node) || numberIn(node.executed!.applied, origin) >= number)
  }

  /** Whether the numbers of the server in this life mean the primary's commits. It may be behind a balanced address. */
  #isBelieved(incarnation: string): boolean {
    const node = this.#nodes.find(each => each.executed !== undefined && each.incarnation === incarnation)
    return node === undefined ? this.reign!.fallen.length === 0 : node.lineage === this.reign!.lineage
  }

  #counts({ role, usable, executed }: Node): boolean {
    return role === 'replica' && usable && executed !== undefined
  }

  /**
   * Whether the origin has only commits that somebody made on this replica directly, such as a FLUSH statement. They do not
   * make it diverge, unless it has nothing in common with the primary.
   */
  readonly #isErrant = (origin: string, { own, highest }: Executed): boolean => {
    const primary = this.reign!.last.executed.highest
    if (!own.includes(origin) || primary.has(origin) || this.#written.has(origin)) return false
    return primary.size === 0 || [...highest.keys()].some(each => primary.has(each))
  }
}
