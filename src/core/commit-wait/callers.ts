/**
 * One caller's reads never go backwards. A caller is a session, a checked-out client, or a client of the proxy. The proxy's
 * transactions follow this rule also without commit wait, and so do HTTP requests (`read/request-order.ts`).
 *
 * **The race.** With commit wait, a commit shows on one server before the others have it. A page reads a post there, and
 * then its author on another replica. Both servers satisfy the fence, and the author is missing.
 *
 * **The rule.** A replica may serve a caller if it has applied all that *other* servers have shown to that caller. Within
 * one incarnation a server only moves forward, so staying needs no proof.
 *
 * **What has a server shown?** Its known position is only a lower bound. But no server is ahead of the primary's log. So
 * the answer to any position query that is *sent after* the rows have arrived includes those rows. That position is their
 * *ceiling*. Commit wait sends such queries anyway. Only a caller that changes servers before the next one has to ask.
 *
 * **Leaving the primary takes a wait.** Under steady writes, each read there raises the ceiling, and no replica ever has
 * it at once. So a caller with many reads in a row waits once for a replica. A caller that often needs the primary does not wait.
 *
 * **Known limits.** A failover may lose what the caller has seen. And a replica may show a commit that the primary has not
 * finished, as while it waits for a synchronous standby. Neither the primary's rows nor its answer need include that.
 */
import type { Node } from '../node/node.js'
import { Position } from '../position/position.js'
import { entriesOf, type Fence, type FencePosition, splitPosition } from '../routing/fence.js'
import { replicaTarget } from '../routing/single-replica.js'
import { type Bookmark, type Ceiling, neededOn, type Seen, type Source } from '../session/bookmark.js'
import { untilAborted } from '../support/until-aborted.js'
import type { CommitWaitContext, PrimaryPositions } from './context.js'
import { Spread } from './spread.js'

/** After this many reads in a row, a wait for a replica is worth its time. */
const LONG_RUN = 3
/** A caller waits twice the expected time, and this much more for the polls. Milliseconds. */
const SLACK_MS = 50
/** After a failed wait, the caller does not wait again for this multiple of the wait's budget. */
const PATIENCE = 10

/** One read of a caller. */
export interface CallerRead {
  readonly bookmark: Bookmark
  /** What the caller had seen when the read began. `undefined`: the read's fence is enough. */
  seen: Seen | undefined
  /** A ceiling that the read's fence includes. */
  fenced: Ceiling | undefined
  /** The replica that the caller leaves only to spread the load. */
  leaves: Node | undefined
}

export class Callers {
  readonly #context: CommitWaitContext
  readonly #queries: PrimaryPositions
  readonly #spread: Spread

  constructor(context: CommitWaitContext, queries: PrimaryPositions) {
    this.#context = context
    this.#queries = queries
    this.#spread = new Spread(context.cluster)
  }

  /** Call it when a server's answer has arrived, before the caller can act on it. */
  saw(bookmark: Bookmark, source: Source): void {
    bookmark.saw(source, this.#queries.upcoming)
  }

  /**
   * As {@link saw}, for a statement that needed the primary. `commit`: its position, which commit wait has the replicas apply.
   * `before`: what the caller had seen when it sent the statement. If the caller has got no other answer since, `commit` is a
   * ceiling.
   */
  sawPrimary(bookmark: Bookmark, source: Source, commit?: Position, before?: Seen): void {
    if (commit === undefined || commit.isZero || bookmark.seen !== before) this.saw(bookmark, source)
    else bookmark.saw(source, { position: { ...splitPosition(commit), incarnation: source.incarnation } })
    bookmark.lastRun = bookmark.run || bookmark.lastRun
    bookmark.run = 0
  }

  /** For a statement whose rows reach the caller before its `answer` is whole. Until then, each of them counts as seen. */
  stream<R>(bookmark: Bookmark | undefined, server: Source, answer: Promise<R>): Promise<R> {
    if (bookmark === undefined) return answer
    const source = { ...server }
    bookmark.streams ??= new Set()
    bookmark.streams.add(source)
    return answer.finally(() => {
      bookmark.streams!.delete(source)
      this.saw(bookmark, source)
    })
  }

  /** Begins a read. Without `isBound`, the rule does not apply: the caller only prefers its last replica. */
  beginRead(bookmark: Bookmark, isBound: boolean): CallerRead {
    if (bookmark.streams !== undefined) {
      for (const source of bookmark.streams) {
        // No wait helps while the rows keep coming.
        bookmark.run = bookmark.lastRun = 0
        this.saw(bookmark, source)
      }
    }
    bookmark.run++
    return { bookmark, seen: isBound ? bookmark.seen : undefined, fenced: undefined, leaves: undefined }
  }

  /** Call it when the read has its fence, before the ladder chooses. */
  prepare(read: CallerRead, fence: Fence): void {
    const { bookmark } = read
    const { clock, latestByTable } = this.#context
    // This fence has the newest state of the read's tables, so the caller cannot have seen a newer one.
    if (latestByTable && fence.isLatest && fence.incarnations === undefined) read.seen = undefined
    const to = this.#spread.moveOf(bookmark, fence, clock.now())
    if (to === undefined) return
    read.leaves = bookmark.replica
    bookmark.replica = to
  }

  /** Whether a server that satisfies the read's fence has all that the caller has seen. */
  allows({ seen, fenced }: CallerRead, source: Source): boolean {
    const needed = neededOn(source, seen)
    if (needed === undefined || needed === fenced || source.node === this.#context.cluster.primary) return true
    const position = this.positionOf(needed)
    return position !== undefined && hasApplied(source.node, position)
  }

  /**
   * For a read that {@link allows} has kept from `source`. Waits for that replica if that is worth the time, and returns the
   * fence with which the read starts again. `undefined`: it needs the fence of `latest`. Rejects only when `signal` aborts.
   */
  async raise(read: CallerRead, source: Source, fence: Fence, signal: AbortSignal | undefined): Promise<Fence | undefined> {
    const { bookmark, seen, leaves } = read
    const { cluster, latestByTable } = this.#context
    const needed = neededOn(source, seen)!
    const isRecent = fence.kind === 'at' && fence.isLatest === true
    const pays = leaves !== undefined || Math.max(bookmark.run, bookmark.lastRun) >= LONG_RUN
    // Behind a balanced address, a wait helps only a caller whose own socket keeps it on one server.
    const isOfUse = !source.node.balanced || (source.incarnation !== undefined && needed === seen!.all)
    if (isRecent && pays && isOfUse) await this.wait(bookmark, source.node, needed, signal)
    read.leaves = undefined
    const hasAll = this.allows(read, source)
    if (!hasAll && leaves !== undefined) {
      bookmark.replica = leaves
      return fence
    }
    const position = this.positionOf(needed)
    const joins = isRecent && position !== undefined && cluster.isWritten(fence.lineage) && (hasAll || !latestByTable)
    if (!joins || needed === seen!.all) read.seen = undefined
    read.fenced = needed
    if (!joins) return undefined
    return { ...fence, ...splitPosition(Position.of([...entriesOf(fence), ...entriesOf(position)])) }
  }

  /** Asks for the ceiling if it is not known, and waits up to `limitMs` until `node` has it, unless that would be in vain. */
  async wait(
    bookmark: Bookmark,
    node: Node,
    ceiling: Ceiling,
    signal: AbortSignal | undefined,
    limitMs = this.#context.commitWaitMs ?? 0,
  ): Promise<void> {
    const { clock, cluster, router } = this.#context
    if (clock.now() < bookmark.waitsFrom) return
    if (this.positionOf(ceiling) === undefined) {
      const answer = await untilAborted(this.#queries.ask(), signal)
      if (this.positionOf(ceiling) === undefined) ceiling.position = answer
    }
    const position = this.positionOf(ceiling)
    if (position === undefined || hasApplied(node, position)) return
    const { lineage, offset, others } = position
    const expectedMs = node.balanced ? 0 : cluster.expectedWaitMs(node, lineage, offset, clock.now(), others)
    const budgetMs = Math.min(limitMs, 2 * expectedMs + SLACK_MS)
    if (expectedMs <= budgetMs) await router.waitingRoom.waitForAll(entriesOf(position), budgetMs, signal, replicaTarget(node.id))
    if (!hasApplied(node, position)) bookmark.waitsFrom = clock.now() + PATIENCE * budgetMs
  }

  /** A position of an earlier primary, or from before a crash, says nothing of the present log. */
  positionOf({ position }: Ceiling): FencePosition | undefined {
    const { cluster } = this.#context
    const counts = position && position.incarnation === cluster.primary?.incarnation && cluster.isWritten(position.lineage)
    return counts ? position : undefined
  }
}

function hasApplied(node: Node, position: FencePosition): boolean {
  return !node.balanced && entriesOf(position).every(({ lineage, offset }) => node.hasApplied(lineage, offset))
}
