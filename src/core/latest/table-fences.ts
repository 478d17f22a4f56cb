/**
 * Lowers the fence of a `latest` read to the last commit to its own tables, and tells the log's follower what the reads gain by that.
 *
 * **Order of reading.** `table-marks.ts` and `unread-commits.ts` say why such a fence is enough. `log-follower.ts` and
 * `log-budget.ts` decide when the log is read.
 */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { Node } from '../node/node.ts'
import type { Fence } from '../routing/fence.ts'
import { isReadable } from '../routing/pick-replica.ts'
import { ReadCost } from '../routing/read-cost.ts'
import { LATEST_WAIT_MS, WaitAllowance } from '../routing/wait-allowance.ts'
import { type Latest, leastLagMs } from './log-follower.ts'
import type { PositionQueries } from './position-queries.ts'

/** See `RouteOptions`. */
export interface TableRead {
  readonly tables?: (() => readonly string[] | undefined) | undefined
  readonly cost?: ReadCost | undefined
}

/** Besides its own time, a read could wait this long for a replica, but not for commit after commit. Milliseconds. */
const LONG_WAIT_MS = LATEST_WAIT_MS / 2

export class TableFences<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #queries: PositionQueries<L, N>
  /** Stands in for the reads that have no cost of their own. */
  readonly #otherReads = new ReadCost()
  /** Gets the long waits that the marks have spared the reads. */
  readonly #withoutMarks = new WaitAllowance()
  /** The last position that would have cost a long wait, and whether that allowance had the time. */
  #lastWait: { readonly offset: bigint; readonly isAllowed: boolean } | undefined

  constructor(context: ExecutionContext<L, N>, queries: PositionQueries<L, N>) {
    this.#context = context
    this.#queries = queries
  }

  /** See `LogFollower.obstacle`. */
  get obstacle(): string | undefined {
    return this.#queries.log?.obstacle
  }

  /** The tables of a read that has just arrived. `undefined`: it needs all commits, or there are no marks. */
  tablesOf(read: TableRead): readonly string[] | undefined {
    const { known, log } = this.#queries
    return known && log?.marksFor(known) && read.tables?.()
  }

  /** The part of `latest` that a read of `tables` needs. `undefined`: all of it. */
  positionFor(tables: readonly string[], latest: Latest): Latest | undefined {
    const offset = this.#queries.log?.marksFor(latest)?.markOf(tables)
    return offset !== undefined && offset < latest.offset ? { ...latest, offset } : undefined
  }

  /**
   * As {@link positionFor}, for the answer that the read has waited for. `tables` are those from its arrival.
   *
   * They count only if the read still has the same ones. The log may have revealed DDL, so that the earlier ones are outdated. And the
   * later ones may come from DDL after the answer, which the fence does not include.
   */
  narrowed(latest: Latest, tables: readonly string[], read: TableRead): Latest | undefined {
    const now = read.tables?.()
    const isSame = now === tables || (now?.length === tables.length && now.every((table, index) => table === tables[index]))
    return isSame ? this.positionFor(tables, latest) : undefined
  }

  /**
   * Returns `fence`, with a flag if lag would have sent the read to the primary with all of `latest`. While the marks let reads pass,
   * replicas are polled rarely, so a busy process takes any wait for too long. That counts only if the replicas do lag.
   */
  flagged(fence: Fence, latest: Latest, { cost }: TableRead, isInVainWithoutMarks: () => boolean): Fence {
    const isBehind = !this.#couldWait(latest, this.#expectedWaitMs(latest) - (cost?.waitMs ?? 0))
    if (!isBehind && !(leastLagMs(this.#context.cluster) > 0 && isInVainWithoutMarks())) return fence

    this.#queries.log?.want()
    return { ...fence, needsMarks: true }
  }

  /** A replica has served a read whose fence `needsMarks`. */
  noteServed({ cost }: TableRead, replica: Node, durationMs: number): void {
    this.#queries.log?.noteMoved((cost ?? this.#otherReads).savedBy(replica, durationMs))
  }

  /** Whether {@link noteKeptByLag} could change anything for this read. */
  isDue(read: TableRead): boolean {
    return read.tables !== undefined && this.#queries.log?.mayBeWanted === true
  }

  /** Lag sends a read to the primary without a position query. One that nobody waits for then keeps the marks up to date. */
  noteKeptByLag(): void {
    const { log, queriedAt } = this.#queries
    log?.want()
    if (log !== undefined && this.#context.clock.now() - queriedAt > log.everyMs) void this.#queries.fetch()
  }

  /** One wait brings the replica to `latest` for all reads that need it, so it counts once. */
  #couldWait({ offset }: Latest, waitMs: number): boolean {
    if (waitMs < LONG_WAIT_MS) return true
    if (waitMs >= LATEST_WAIT_MS) return false

    if (this.#lastWait?.offset !== offset)
      this.#lastWait = { offset, isAllowed: this.#withoutMarks.spend(waitMs, this.#context.clock.now()) }
    return this.#lastWait.isAllowed
  }

  /** When the first replica is expected to reach the position. */
  #expectedWaitMs({ lineage, offset, others }: Latest): number {
    const { cluster, clock } = this.#context
    const now = clock.now()
    const waitOf = (node: Node) =>
      isReadable(node, undefined) ? cluster.expectedWaitMs(node, lineage, offset, now, others) : Number.POSITIVE_INFINITY
    return Math.min(...cluster.nodes.map(waitOf))
  }
}
