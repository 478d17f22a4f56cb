/**
 * One caller's reads never go backwards. A caller is a session, a checked-out client, or a client of the proxy. The proxy's
 * transactions follow this rule also without commit wait, and so do HTTP requests (`order/request-order.ts`).
 *
 * **The race.** With commit wait, a commit becomes visible on one server before the others have it. A page reads a post
 * there, and then its author on another replica. Both servers satisfy the fence, and yet the author is missing.
 *
 * **The rule.** A replica may serve a caller if it has applied everything that the caller has read on *other* servers. Within
 * one incarnation a server only moves forward, so staying on it needs no proof.
 *
 * **The ceiling.** A server's known position is only a lower bound on the rows that it returns. But no server is ahead of the
 * primary's log, so any position query that is *sent after* the rows have arrived returns a position that includes them. That
 * position is their *ceiling*. Commit wait sends such queries anyway, so a caller needs its own only if it changes servers
 * before the next one.
 *
 * **A read that the rule refuses** gets a higher fence. `caller-read.ts` and `request-order.ts` differ only in how they find it.
 *
 * **Known limit.** A failover may lose what the caller has seen. For a replica that is ahead of the primary, see `latest/held-commits.ts`.
 */

import { replicaTarget } from '../../core/cluster/target.ts'
import type { Ceiling } from '../../core/latest/ceiling.ts'
import type { Node } from '../../core/node/node.ts'
import type { Source } from '../../core/node/source.ts'
import type { Position } from '../../core/position/position.ts'
import { entriesOf, type FencePosition, splitPosition } from '../../core/routing/fence.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { FenceChange, Raise, Walk } from '../../core/walk/walk.ts'
import { type Bookmark, neededOn, type Seen } from '../bookmarks/bookmark.ts'
import type { CommitWaitContext, PrimaryPositions } from '../commit-wait/context.ts'
import { LastingBookmark, ReadPoolBookmarks } from './read-pool-bookmarks.ts'
import { Spread } from './spread.ts'

/** A caller waits twice the expected time, plus this much for the polls. */
const SLACK_MS = 50
/** After a failed wait, the caller does not wait again for this multiple of the wait's budget. */
const BACKOFF_FACTOR = 10
/** While a replica lags by more than this, a job's ceiling is queried so long after the primary's answer. */
const LATE_QUERY_MS = 1_000

/** What the rule needs to know about one read. */
export interface BoundRead {
  readonly bookmark: Bookmark
  /** What the caller had seen when the read began. `undefined`: the read's fence is enough. */
  seen: Seen | undefined
  /** A ceiling that the read's fence includes. */
  fenced: Ceiling | undefined
}

/** One read under one bookmark. */
export interface OrderedRead {
  /** Whether `source` may serve the read, given how its fence has been raised so far. */
  allows(source: Source, raise: Raise | undefined): boolean
  /** The fence with which the read starts over after {@link allows} has refused `source`. Rejects only at its signal. */
  raise(walk: Walk, source: Source): Promise<FenceChange>
  /** Notes the read's answer. */
  saw(source: Source): void
  /** See {@link Callers.stream}. */
  stream<R>(source: Source, answer: Promise<R>): Promise<R>
}

export class Callers {
  readonly ofReadPool: ReadPoolBookmarks
  readonly spread: Spread
  readonly #context: CommitWaitContext
  readonly #queries: PrimaryPositions
  #hasLateQuery = false

  constructor(context: CommitWaitContext, queries: PrimaryPositions) {
    this.#context = context
    this.#queries = queries
    this.ofReadPool = new ReadPoolBookmarks(context)
    this.spread = new Spread(context.cluster)
  }

  /** Call it when a server's response has arrived, before the caller can act on it. */
  saw(bookmark: Bookmark, source: Source): void {
    bookmark.saw(source, this.#queries.upcoming)
    if (bookmark instanceof LastingBookmark && source.node.role === 'primary') this.#queryLate()
  }

  /**
   * Gives the ceiling its position while the job pauses. If only its next read asked, the position would include all commits of the
   * pause, and that read would wait for the replica's whole lag. Any query that is sent after the answer gives a valid ceiling.
   */
  #queryLate(): void {
    const { clock, cluster, monitor } = this.#context
    const lags = ({ role, replay }: Node) => role !== 'primary' && replay.lagMs > LATE_QUERY_MS
    if (this.#hasLateQuery || !cluster.nodes.some(lags)) return

    this.#hasLateQuery = true
    clock.setTimer(() => {
      this.#hasLateQuery = false
      if (!monitor.isStopped && !monitor.isResting) void this.#queries.fetch()
    }, LATE_QUERY_MS)
  }

  /**
   * Like {@link saw}, for a statement that needed the primary. `commit` is its position, and `before` is what the caller had
   * seen when it sent the statement. If the caller has received no other response since, `commit` is a ceiling.
   */
  sawPrimary(bookmark: Bookmark, source: Source, commit?: Position, before?: Seen): void {
    if (commit === undefined || commit.isZero || bookmark.seen !== before) this.saw(bookmark, source)
    else bookmark.saw(source, { position: { ...splitPosition(commit), incarnation: source.incarnation } })

    bookmark.pace.lastRun = bookmark.pace.run || bookmark.pace.lastRun
    bookmark.pace.run = 0
  }

  /** Tracks a statement whose rows reach the caller before `response` settles. Until then, each of its rows counts as seen. */
  stream<R>(bookmark: Bookmark | undefined, server: Source, response: Promise<R>): Promise<R> {
    if (bookmark === undefined) return response

    // The copy keeps concurrent streams from the same server apart.
    const source = { ...server }
    bookmark.streams ??= new Set()
    bookmark.streams.add(source)

    return response.finally(() => {
      bookmark.streams?.delete(source)
      this.saw(bookmark, source)
    })
  }

  /** Begins a read. Without `isBound`, the rule does not apply: the caller only prefers its last replica. */
  beginRead(bookmark: Bookmark, isBound: boolean): BoundRead {
    if (bookmark.streams !== undefined) {
      for (const source of bookmark.streams) {
        // Waiting for a replica is useless while rows keep arriving.
        bookmark.pace.run = 0
        bookmark.pace.lastRun = 0
        this.saw(bookmark, source)
      }
    }

    bookmark.pace.run++
    return { bookmark, seen: isBound ? bookmark.seen : undefined, fenced: undefined }
  }

  /** Whether a server that satisfies the read's fence has everything that the caller has seen. */
  allows({ seen, fenced }: BoundRead, source: Source): boolean {
    const needed = neededOn(source, seen)
    if (needed === undefined || needed === fenced || source.node === this.#context.cluster.primary) return true

    const position = this.positionOf(needed)
    return position !== undefined && hasApplied(source.node, position)
  }

  /** Waits up to `limitMs` until `node` has applied the ceiling, unless it is expected to take longer. */
  async wait(
    bookmark: Bookmark,
    node: Node,
    ceiling: Ceiling,
    signal: AbortSignal | undefined,
    limitMs = this.#context.commitWaitMs ?? 0,
  ): Promise<void> {
    const { clock, cluster, router } = this.#context
    if (clock.now() < bookmark.pace.waitsFrom) return

    // 1. Learn the ceiling's position.
    if (this.positionOf(ceiling) === undefined) await this.query(ceiling, signal)
    const position = this.positionOf(ceiling)
    if (position === undefined || hasApplied(node, position)) return

    // 2. Wait for the replica.
    const { lineage, offset, others } = position
    const expectedMs = node.balanced ? 0 : cluster.expectedWaitMs(node, lineage, offset, clock.now(), others)
    const budgetMs = Math.min(limitMs, 2 * Math.max(expectedMs, bookmark.pace.lagMs) + SLACK_MS)
    if (expectedMs <= budgetMs) await router.waitingRoom.waitForAll(entriesOf(position), budgetMs, signal, replicaTarget(node.id))

    // 3. Back off if it is still behind.
    if (!hasApplied(node, position)) bookmark.pace.waitsFrom = clock.now() + BACKOFF_FACTOR * budgetMs
  }

  /** Asks the primary for the ceiling's position. Another query may supply it meanwhile. */
  async query(ceiling: Ceiling, signal: AbortSignal | undefined): Promise<void> {
    const queried = await untilAborted(this.#queries.fetch(), signal)
    if (this.positionOf(ceiling) === undefined) ceiling.position = queried
  }

  /** Ignores a position of an earlier primary, or from before a crash, because it says nothing about the current log. */
  positionOf({ position }: Ceiling): FencePosition | undefined {
    const { cluster } = this.#context
    const isCurrent = position && position.incarnation === cluster.primary?.incarnation && cluster.isWritten(position.lineage)
    return isCurrent ? position : undefined
  }
}

function hasApplied(node: Node, position: FencePosition): boolean {
  return !node.balanced && entriesOf(position).every(({ lineage, offset }) => node.position.hasApplied(lineage, offset))
}
