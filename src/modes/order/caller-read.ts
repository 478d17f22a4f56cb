/**
 * One read under its caller's bookmark. `callers.ts` has the rule.
 *
 * **Leaving the primary takes a wait.** Under steady writes, each read there raises the ceiling, and no replica ever has
 * it at once. So a caller with many consecutive reads waits once for a replica. A caller that often needs the primary does not.
 */

import type { Node } from '../../core/node/node.ts'
import type { Source } from '../../core/node/source.ts'
import { Position } from '../../core/position/position.ts'
import { entriesOf, type Fence, splitPosition } from '../../core/routing/fence.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { FenceChange, Walk } from '../../core/walk/walk.ts'
import { type Bookmark, neededOn } from '../bookmarks/bookmark.ts'
import type { CommitWaitContext } from '../commit-wait/context.ts'
import type { ReadInOrder } from '../options.ts'
import type { BoundRead, Callers, OrderedRead } from './callers.ts'

/** After this many consecutive reads, a wait for a replica is worthwhile. */
const LONG_RUN = 3

export class CallerRead implements OrderedRead {
  readonly bookmark: Bookmark
  readonly #context: CommitWaitContext
  readonly #callers: Callers
  readonly #wanted: ReadInOrder
  readonly #read: BoundRead
  /** The replica that the caller leaves only to spread the load. */
  #leaves: Node | undefined

  constructor(context: CommitWaitContext, callers: Callers, bookmark: Bookmark, wanted: ReadInOrder) {
    const { needs, options } = wanted
    const isBound = needs.guarantee === 'commit-wait' || (needs.guarantee !== 'latest' && options.bookmark !== undefined)

    this.bookmark = bookmark
    this.#context = context
    this.#callers = callers
    this.#wanted = wanted
    this.#read = callers.beginRead(bookmark, isBound && !needs.isOptOut)
  }

  /** Call it when the read has its fence, before the ladder chooses. */
  prepare(fence: Fence): void {
    const { bookmark } = this
    const { clock, latestByTable } = this.#context

    // This fence has the newest state of the read's tables, so the caller cannot have seen a newer one.
    if (latestByTable && fence.isLatest && fence.incarnations === undefined) this.#read.seen = undefined

    const target = this.#callers.spread.chooseMove(bookmark, fence, clock.now())
    if (target === undefined) return
    this.#leaves = bookmark.replica
    bookmark.replica = target
  }

  allows(source: Source): boolean {
    return this.#callers.allows(this.#read, source)
  }

  async raise(walk: Walk, source: Source): Promise<FenceChange> {
    const { clock } = this.#context
    const { fence, ladder, signal } = walk.request

    // The read will most likely run on this replica, so it counts towards its load during the wait.
    source.node.load.noteWorkStarted()
    try {
      const startedAt = clock.now()
      const raised = await this.#waitAndJoin(source, fence, signal)
      walk.waitedMs += clock.now() - startedAt
      if (raised !== undefined) return { fence: raised }

      const { mode } = this.#wanted
      const asLatest = { ...this.#wanted, needs: mode.needs({ guarantee: 'latest' }) }
      return { fence: await untilAborted(Promise.resolve(mode.fence(asLatest, ladder)), signal) }
    } finally {
      source.node.load.noteWorkEnded()
    }
  }

  /** A transaction notes its own statements. */
  saw(source: Source): void {
    if (!this.#wanted.isTransaction) this.#callers.saw(this.bookmark, source)
  }

  stream<R>(source: Source, answer: Promise<R>): Promise<R> {
    return this.#callers.stream(this.bookmark, source, answer)
  }

  /** Returns the read's next fence, or `undefined` if it needs that of `latest`. */
  async #waitAndJoin(source: Source, fence: Fence, signal: AbortSignal | undefined): Promise<Fence | undefined> {
    const read = this.#read
    const leaves = this.#leaves
    const { bookmark, seen } = read
    const { cluster, latestByTable } = this.#context
    // `allows` refuses a server only if there is a ceiling that it lacks.
    const needed = neededOn(source, seen)!
    const coversAllSeen = needed === seen?.all
    const isRecent = fence.kind === 'at' && fence.isLatest === true

    // 1. Wait for the replica. Behind a balanced address, that helps only a caller whose own socket keeps it on one server.
    const isWorthwhile = leaves !== undefined || Math.max(bookmark.pace.run, bookmark.pace.lastRun) >= LONG_RUN
    const canHelp = !source.node.balanced || (source.incarnation !== undefined && coversAllSeen)
    if (isRecent && isWorthwhile && canHelp) await this.#callers.wait(bookmark, source.node, needed, signal)

    // 2. If the replica is still behind, cancel a move that was only meant to spread the load.
    this.#leaves = undefined
    const hasCaughtUp = this.allows(source)
    if (!hasCaughtUp && leaves !== undefined) {
      bookmark.replica = leaves
      return fence
    }

    // 3. Add the ceiling to the fence. If the new fence covers everything that the caller has seen, it is enough by itself.
    const position = this.#callers.positionOf(needed)
    const canJoin = isRecent && position !== undefined && cluster.isWritten(fence.lineage) && (hasCaughtUp || !latestByTable)
    if (!canJoin || coversAllSeen) read.seen = undefined
    read.fenced = needed

    if (!canJoin) return undefined
    return { ...fence, ...splitPosition(Position.of([...entriesOf(fence), ...entriesOf(position)])) }
  }
}
