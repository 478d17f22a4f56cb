/**
 * Follows a read that depends on earlier statements. It keeps the read from showing an older state than its caller has seen, and
 * tells the read's session what it has shown.
 *
 * A read can have two bookmarks: its caller's (`caller-read.ts`) and its HTTP request's (`request-order.ts`). Both follow the
 * rule of `callers.ts`. They differ in when a wait is worthwhile, and only the request's yields when the primary is down. A
 * transaction in the proxy can be bound by both.
 */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import type { Node } from '../../core/node/node.ts'
import { type Source, sourceOf } from '../../core/node/source.ts'
import type { Fence } from '../../core/routing/fence.ts'
import type { Attempt, Pass } from '../../core/seam/attempt.ts'
import type { ReadAnswer, ReadForm } from '../../core/seam/read-form.ts'
import type { ReadTracker } from '../../core/seam/read-tracker.ts'
import type { Restart, Walk } from '../../core/walk/walk.ts'
import { reasonWithoutReplicas } from '../dry-run/replicas-off.ts'
import type { ModeContext } from '../mode-context.ts'
import type { ReadInOrder } from '../options.ts'
import { enterRead, type SentRead, sentRead } from '../sessions/fences/sent-read.ts'
import { freshnessOf } from '../sessions/freshness-of.ts'
import type { Session } from '../sessions/session/session.ts'
import { sessionRequest } from '../sessions/session-request.ts'
import { CallerRead } from './caller-read.ts'
import type { Callers, OrderedRead } from './callers.ts'
import { beginRequestRead, type RequestRead } from './request-order.ts'

export interface OrderParts {
  readonly context: ModeContext<Lease, EngineNode>
  readonly callers: Callers
}

/** `undefined`: the read depends on no earlier statement, and no later one depends on it. */
export function trackerOf(read: ReadInOrder, session: Session | undefined, parts: OrderParts): ReadTracker | undefined {
  const { bookmark, lagCheckOf, side } = read.options
  const hasCaller = (session ?? bookmark ?? lagCheckOf) !== undefined || side === 'replica'
  return hasCaller || parts.context.useReplicas === false ? new TrackedRead(parts, read, session) : undefined
}

class TrackedRead implements ReadTracker {
  readonly #parts: OrderParts
  readonly #read: ReadInOrder
  readonly #session: Session | undefined
  readonly #ofCaller: CallerRead | undefined
  #ofRequest: RequestRead | undefined
  /** For a session: the last time that the read was sent. */
  #sent: SentRead | undefined
  /** Set only for an accepted answer, since a cached value may follow a failed attempt. */
  #seesAtLeast: SentRead['seesAtLeast']

  constructor(parts: OrderParts, read: ReadInOrder, session: Session | undefined) {
    const bookmark = read.options.bookmark ?? session?.bookmark

    this.#parts = parts
    this.#read = read
    this.#session = session
    this.#ofCaller = bookmark && new CallerRead(parts.context, parts.callers, bookmark, read)
  }

  /** Makes the router prefer the servers that keep the order. */
  begin(walk: Walk): void {
    if (this.#session !== undefined) walk.request = sessionRequest(walk.request, this.#session, this.#read, this.#parts.context)

    const { request } = walk
    this.#ofCaller?.prepare(request.fence)
    this.#ofRequest = beginRequestRead(this.#read, this.#session, this.#parts)
    request.order = this.#ofRequest
    request.prefers = this.#ofRequest?.prefers ?? this.#ofCaller?.bookmark

    const regionWait = this.#session?.served.takeRegionWait()
    if (regionWait !== undefined) Object.assign(walk, regionWait)
    if (this.#parts.context.useReplicas === false) this.#predict(walk)
  }

  /** A request's read must not queue for a replica that it cannot use. */
  beforeConnect({ walk, stop: { rung, to }, connection }: Attempt<Lease>): Restart | undefined {
    const applies = this.#ofRequest !== undefined && rung.fenced && to.kind === 'node' && connection === undefined
    return applies ? keepOrder(this.#ofRequest, walk, sourceOf(to, to)) : undefined
  }

  /** The caller's parallel reads then choose the same replica. */
  connecting(node: Node): void {
    if (this.#ofCaller !== undefined && node.role === 'replica') this.#ofCaller.bookmark.replica = node
  }

  beforeSend({ walk, stop }: Attempt<Lease>, source: Source): Restart | undefined {
    if (!stop.rung.fenced) return undefined
    return keepOrder(this.#ofCaller, walk, source) ?? keepOrder(this.#ofRequest, walk, source)
  }

  sending(node: Node, fence: Fence): ReadForm | undefined {
    const session = this.#session
    const { cluster, clock } = this.#parts.context
    this.#sent = session && sentRead(session, node, fence, cluster, clock.now())
    return this.#sent?.form
  }

  follow<T>(source: Source, answer: Promise<T>): Promise<T> {
    const followed = this.#ofRequest?.stream(source, answer) ?? answer
    return this.#ofCaller?.stream(source, followed) ?? followed
  }

  accepted(walk: Walk, { node, lease, source }: Pass<Lease>, answer: ReadAnswer<unknown>): void {
    const session = this.#session
    const sent = this.#sent
    this.#seesAtLeast = sent?.seesAtLeast
    this.#ofCaller?.saw(source)
    this.#ofRequest?.saw(source)

    // The connection decides, because a replica may have been promoted after it took the read's snapshot.
    const isFromPrimary = lease.writes !== undefined && !node.balanced
    if (isFromPrimary) walk.restoreFloor()

    // A transaction notes its own statements for the session.
    if (this.#read.isTransaction || session === undefined || sent === undefined) return
    enterRead(session, sent, answer)
    session.served.readFrom(sent.seesAtLeast, sent.staleMs)
  }

  served({ request }: Walk, outcome: Outcome): void {
    const session = this.#session
    if (session === undefined) return

    session.lastOutcome = outcome
    session.served.degradeTo(freshnessOf(outcome, this.#read.needs, request.fence, this.#seesAtLeast))
  }

  /** In a dry run: notes whether a replica would have served, given the read's fence and its request's earlier reads. */
  #predict(walk: Walk): void {
    const { context } = this.#parts
    const withReplicas = { ...walk.request, ladder: this.#read.mode.ladder(this.#read) }
    const reason = reasonWithoutReplicas(withReplicas, context.router, context.commitWaitMs, context.sampledLag?.())
    walk.primaryReason = this.#ofRequest?.predict(reason) ?? reason
  }
}

/** Returns a restart with a higher fence if `source` may lack something that the read's bookmark has seen. */
function keepOrder(read: OrderedRead | undefined, walk: Walk, source: Source): Restart | undefined {
  if (read === undefined || read.allows(source, walk.request.raise)) return undefined
  return () => read.raise(walk, source)
}
