/**
 * Keeps one read from showing an older state than its caller has seen. It answers three questions: may this server serve, what
 * fence would let it, and what has it shown?
 *
 * A read can have two bookmarks: its caller's (`commit-wait/callers.ts`) and its HTTP request's (`request-order.ts`). They differ
 * in when a wait is worthwhile, and only the request's yields when the primary is down. A transaction in the proxy can be
 * bound by both.
 */

import type { EngineNode, Lease } from '../../core/execution/engine.ts'
import type { Node } from '../../core/node/node.ts'
import type { Attempt } from '../../core/read/attempt.ts'
import { ladderFor, type ReadingParts, requestFor, type WantedRead } from '../../core/read/read-request.ts'
import type { Fence } from '../../core/routing/fence.ts'
import type { CacheEntry } from '../../core/routing/ladder.ts'
import { reasonWithoutReplicas } from '../../core/routing/replicas-off.ts'
import { type FenceChange, type Restart, Walk } from '../../core/routing/walk.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import { type Source, sourceOf } from './bookmark.ts'
import type { CallerRead, Callers } from './callers.ts'
import { beginRequestRead, type RequestRead } from './request-order.ts'

export class ReadOrder<L extends Lease, N extends EngineNode<L>> {
  readonly #parts: ReadingParts<L, N>
  readonly #read: WantedRead
  readonly #callers: Callers
  readonly #ofCaller: CallerRead | undefined
  #ofRequest: RequestRead | undefined

  constructor(parts: ReadingParts<L, N>, read: WantedRead) {
    const { session, options, needs } = read
    const bookmark = options.bookmark ?? session?.bookmark
    const isBound = needs.guarantee === 'commit-wait' || (needs.guarantee !== 'latest' && options.bookmark !== undefined)

    this.#parts = parts
    this.#read = read
    this.#callers = parts.latest.callers
    this.#ofCaller = bookmark && this.#callers.beginRead(bookmark, isBound && !needs.isOptOut)
  }

  /** Begins the read's walk, on which the router prefers the servers that keep the order. */
  beginWalk(fence: Fence, cached: CacheEntry | undefined): Walk {
    if (this.#ofCaller !== undefined) this.#callers.prepare(this.#ofCaller, fence)
    this.#ofRequest = beginRequestRead(this.#read, this.#parts)

    return new Walk(requestFor(this.#read, fence, this.#parts.context, this.#ofCaller?.bookmark, cached, this.#ofRequest))
  }

  /** In a dry run: notes whether a replica would have served, given the read's fence and its request's earlier reads. */
  predict(walk: Walk): void {
    const { context } = this.#parts
    const withReplicas = { ...walk.request, ladder: ladderFor(this.#read, context, true) }
    const reason = reasonWithoutReplicas(withReplicas, context.router, context.commitWaitMs, context.sampledLag?.())
    walk.primaryReason = this.#ofRequest?.predict(reason) ?? reason
  }

  /** As {@link check}, so that a request's read does not queue for a replica that it cannot use. */
  checkBeforeConnecting({ walk, stop: { rung, to }, connection }: Attempt<L>): Restart | undefined {
    const applies = this.#ofRequest !== undefined && rung.fenced && to.kind === 'node' && connection === undefined
    return applies ? this.#checkRequest(walk, sourceOf(to, to)) : undefined
  }

  /** Returns a restart with a higher fence if `source` may lack something that the caller has seen. */
  check({ walk, stop }: Attempt<L>, source: Source): Restart | undefined {
    if (!stop.rung.fenced) return undefined

    const ofCaller = this.#ofCaller
    if (ofCaller === undefined || this.#callers.allows(ofCaller, source)) return this.#checkRequest(walk, source)
    return () => this.#raiseForCaller(walk, ofCaller, source)
  }

  /** Call it before connecting, so that the caller's parallel reads choose the same replica. */
  prefer(node: Node): void {
    if (this.#ofCaller !== undefined && node.role === 'replica') this.#ofCaller.bookmark.replica = node
  }

  /** Notes an accepted answer. A transaction notes its own statements for the caller. */
  saw(source: Source): void {
    if (this.#ofCaller !== undefined && !this.#read.isTransaction) this.#callers.saw(this.#ofCaller.bookmark, source)
    this.#ofRequest?.saw(source)
  }

  /** See `Callers.stream`. */
  stream<R>(source: Source, answer: Promise<R>): Promise<R> {
    return this.#callers.stream(this.#ofCaller?.bookmark, source, this.#ofRequest?.stream(source, answer) ?? answer)
  }

  #checkRequest(walk: Walk, source: Source): Restart | undefined {
    const ofRequest = this.#ofRequest
    if (ofRequest === undefined || ofRequest.allows(source, walk.request.raise)) return undefined
    return () => ofRequest.raise(walk, source)
  }

  async #raiseForCaller(walk: Walk, ofCaller: CallerRead, source: Source): Promise<FenceChange> {
    const { session, options } = this.#read
    const { context, latest } = this.#parts
    const { fence, ladder, signal } = walk.request

    // The read will most likely run on this replica, so it counts towards its load during the wait.
    source.node.load.noteWorkStarted()
    try {
      const startedAt = context.clock.now()
      const raised = await this.#callers.raise(ofCaller, source, fence, signal)
      walk.waitedMs += context.clock.now() - startedAt

      return { fence: raised ?? (await untilAborted(Promise.resolve(latest.of(session, options, ladder)), signal)) }
    } finally {
      source.node.load.noteWorkEnded()
    }
  }
}
