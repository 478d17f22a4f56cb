/**
 * The order of one read.
 *
 * **The problem.** A read goes to a node that was seen at the read's *fence*: the position that the server must have reached.
 * That takes no extra round trip. But a remembered position holds only within one incarnation, and the cluster may change
 * while the read waits or runs. So the read is judged again when it has its connection, and again when it has its answer.
 *
 * **Example.** Ann has written at LSN 500, and a replica was seen at 520. The replica restarts from a copy at 400. The check
 * of the new connection finds that out, however slow the monitor is. So step 4 sends Ann's read to another node.
 *
 * A read has two halves. The engine sends the statement between them.
 *
 * **`choose`:**
 *
 * 1. Compute the fence.
 * 2. Walk down the *ladder*: the list of routing patterns (*rungs*), such as replica, wait, primary. A rung chooses a node.
 * 3. Get a connection to that node.
 * 4. Check that the node may still serve the read. If it may lack something that the caller has seen, raise the fence.
 *
 * **`accept`:**
 *
 * 5. Judge the answer: the cluster may have changed while the server worked.
 * 6. Note what the session and the caller have seen, and count the read.
 *
 * If a node fails at any step, the read goes on down its ladder. Promises would be the greater part of a read's cost, so a step
 * makes one only if it must wait. `npm run trace -- read` prints the calls.
 *
 * **Order of reading.**
 *
 * 1. This file, then `reads.ts`, which calls both halves.
 * 2. `still-serves.ts` (step 4), and `read-form.ts`: which position queries travel with the read.
 * 3. The special cases: `gather.ts` (quorums), `own-values.ts` (the session cache), `read-on-primary.ts`.
 */

import type { CallerRead } from '../commit-wait/callers.js'
import type { Outcome } from '../events/outcome.js'
import type { EngineNode, Lease } from '../execution/engine.js'
import type { ExecutionContext, NodeLease } from '../execution/execution-context.js'
import type { FailoverRetry } from '../execution/failover-retry.js'
import type { Fences } from '../execution/fences.js'
import type { InFlight, Use } from '../execution/in-flight.js'
import { rerouted } from '../execution/node-errors.js'
import type { LatestFences } from '../latest/latest-fences.js'
import type { Node } from '../node/node.js'
import type { Position } from '../position/position.js'
import { type Fence, isOvertaken, isReplaced, NO_FENCE } from '../routing/fence.js'
import type { Cached, CacheEntry, Gather, Ladder } from '../routing/ladder.js'
import { NotServedError } from '../routing/not-served-error.js'
import { primary, usesPrimary } from '../routing/primary.js'
import { reasonWithoutReplicas } from '../routing/replicas-off.js'
import { Reroute } from '../routing/reroute.js'
import type { Stop } from '../routing/router.js'
import { type ReadRequest, Walk } from '../routing/walk.js'
import { type Bookmark, type Source, sourceOf } from '../session/bookmark.js'
import type { ReadNeeds } from '../session/request-needs.js'
import type { Session } from '../session/session.js'
import { returnController, takeController } from '../support/spare-controllers.js'
import { untilAborted } from '../support/until-aborted.js'
import { askServerIfDue, leaveIfUnfit } from './balanced-connection.js'
import { gatherFreshest } from './gather.js'
import { covers, enterRead, formOf, isOfUnknownTimeline, type ReadAnswer, readFloor, type SentRead } from './read-form.js'
import type { RouteOptions } from './read-options.js'
import { stillServes } from './still-serves.js'

const PRIMARY = primary()

export interface ReadingParts<L extends Lease, N extends EngineNode<L>> {
  readonly context: ExecutionContext<L, N>
  readonly fences: Fences<L, N>
  readonly latest: LatestFences<L, N>
  readonly inFlight: InFlight<L>
}

export interface WantedRead {
  readonly session: Session | undefined
  readonly needs: ReadNeeds
  readonly options: RouteOptions
  /** The read only chooses the connection of a transaction, which judges its own reads. */
  readonly isTransaction?: boolean
  /** See `ReadRequest.isUncounted`. */
  readonly isUncounted?: boolean
  /** @internal Set if the read may wait for the next primary. */
  retry?: FailoverRetry
  /** Set when the read has been served. */
  outcome?: Outcome
}

/** Allows a read to be sent on `lease`. Its facts are noted before sending, since the read may miss later commits. */
export interface Pass<L extends Lease> extends SentRead, NodeLease<L> {
  readonly kind: 'pass'
  readonly source: Source
  readonly bookmark: Bookmark | undefined
  readonly floor: Position | undefined
  readonly staleMs: number | undefined
  /** `undefined`: a transaction registers its connection itself. */
  readonly use: Use<L> | undefined
}

export class Reading<L extends Lease, N extends EngineNode<L> = EngineNode<L>> {
  readonly #parts: ReadingParts<L, N>
  readonly #read: WantedRead
  readonly #cached: CacheEntry | undefined
  readonly #callerRead: CallerRead | undefined
  // The results of steps 1 to 4.
  #walk: Walk | undefined
  #stop: Stop | undefined
  #connection: NodeLease<L> | undefined
  #pass: Pass<L> | undefined
  /** The timeline of the primary that the read has waited for as its last resort. */
  #awaited: string | undefined

  constructor(parts: ReadingParts<L, N>, read: WantedRead, cached?: CacheEntry) {
    const { session, options, needs } = read
    const bookmark = options.bookmark ?? session?.bookmark
    const isBound = needs.guarantee === 'commit-wait' || (needs.guarantee !== 'latest' && options.bookmark !== undefined)
    this.#parts = parts
    this.#read = read
    this.#cached = cached
    this.#callerRead = bookmark && parts.latest.callers.beginRead(bookmark, isBound)
  }

  /**
   * The first half. After a promise, the caller must call it again. After any other result, it must call {@link accept} or
   * {@link fail}. All three throw, or reject with, the error that ends the read.
   */
  choose(): Pass<L> | Cached | Promise<unknown> {
    if (this.#walk === undefined) {
      const fence = this.#fenceOf(this.#read)
      if (fence instanceof Promise) return untilAborted(fence, this.#read.options.signal).then(known => this.#begin(known))
      this.#begin(fence)
    }
    const { cluster } = this.#parts.context
    for (;;) {
      if (this.#awaited !== undefined && this.#awaited !== cluster.lineage) return this.#fenceAnew(this.#walk!)
      const stop = this.#stop ?? this.#parts.context.router.next(this.#walk!)
      if (stop instanceof Promise) return stop.then(known => (this.#stop = known))
      this.#stop = stop
      if (this.#walk!.isLastResort && this.#fence.kind !== 'possibly-lost') this.#awaited = cluster.lineage
      if (stop.to.kind === 'cached') return stop.to
      try {
        const connecting = this.#connection === undefined ? this.#connect(stop.to) : undefined
        return connecting?.catch(error => this.#moveOn(error)) ?? this.#check(stop, this.#connection!)
      } catch (error) {
        this.#moveOn(error)
      }
    }
  }

  /** The second half. `undefined`: the answer does not count, and the caller must {@link choose} again. */
  accept(answer: ReadAnswer<unknown>): Outcome | undefined {
    const { session, options } = this.#read
    const { rung, keepSlot } = this.#stop!
    const pass = this.#pass
    try {
      if (pass?.use !== undefined) this.#judge(pass, answer, rung.fenced)
    } catch (error) {
      this.fail(error)
      return undefined
    }
    if (keepSlot !== undefined) options.onMoved?.(keepSlot())
    this.#leave()
    const outcome = this.#parts.context.router.served(this.#walk!, rung, pass?.node)
    this.#read.outcome = outcome
    if (session !== undefined) session.lastOutcome = outcome
    options.onServed?.(outcome)
    return outcome
  }

  /** For the proxy: call this when a read is sent, and the result when it has ended. The times show an overloaded replica. */
  time(): (() => void) | undefined {
    const { statement, on } = this.#read.options
    if (statement === undefined || on === 'replica') return undefined
    return this.#parts.context.router.overload.time(statement, this.#pass!.node, this.#stop!.left)
  }

  /** The server has given no answer. Returns if another node may serve: the caller must then {@link choose} again. */
  fail(error: unknown): void {
    const use = this.#pass?.use
    if (use === undefined) this.#moveOn(error)
    else if (use.successor === undefined) this.#moveOn(rerouted(error, use.node, false, this.#parts.context))
    // Another server took over. If it has the same address, it may serve the read.
    else this.#moveOn(new Reroute(use.successor === use.node.id ? 'new-incarnation' : 'unreachable', error))
  }

  /** @internal Whether the read needed the primary only for the token store's floor, and the primary has failed since. */
  mayDropFloor(error: unknown): boolean {
    const wasBlocked = this.#walk?.request.fence.floor === 'blocks'
    return wasBlocked && error instanceof NotServedError && !this.#parts.context.cluster.writable
  }

  /** @internal After an error that has ended the read: resolves when it may start over on the next primary, or else rejects. */
  async waitForPrimary(error: unknown, retry: FailoverRetry): Promise<void> {
    const { cluster, router } = this.#parts.context
    const { needs, options } = this.#read
    const walk = this.#walk
    if (walk === undefined || !(error instanceof NotServedError)) throw error

    const fallsBack = needs.fallsBack && !cluster.writable
    const mayWait = !fallsBack && walk.request.ladder.some(usesPrimary)
    if (mayWait && (await retry.afterError(error, options.signal))) return

    router.publishRefusal(walk, error)
    throw error
  }

  /** See `balanced-connection.ts`. A caller with sockets of its own calls this before it sends. */
  leaveIfUnfit(node: Node, connection: Pick<Lease, 'incarnation' | 'release'>): void {
    leaveIfUnfit(this.#walk!, this.#stop!.rung, node, connection, this.#parts.context)
  }

  #fenceOf(read: WantedRead): Fence | Promise<Fence> {
    const { session, options, needs } = read
    const { latest, fences } = this.#parts
    if (needs.guarantee === 'commit-wait') return latest.recent(session, options, this.#ladderOf(read))
    if (needs.guarantee === 'latest') return latest.of(session, options, this.#ladderOf(read))
    return needs.guarantee === 'eventual' ? NO_FENCE : fences.forLadder(session!, options.scopes, options.signal)
  }

  #ladderOf({ session, options, needs }: WantedRead, useReplicas = this.#parts.context.useReplicas): Ladder {
    const { ladder, configuredLadder = ladder } = this.#parts.context
    if (useReplicas === false) return ladder
    const own = options.ladder ?? session?.ladder ?? configuredLadder
    return needs.primary === 'by-ladder' ? own : [...own.filter(({ name }) => name !== 'notReady'), PRIMARY]
  }

  #requestOf(read: WantedRead, fence: Fence): ReadRequest {
    const { session, options, needs } = read
    return {
      fence,
      ladder: this.#ladderOf(fence.floor === 'blocks' ? { ...read, needs: { ...needs, primary: 'last-rung' } } : read),
      guarantee: needs.guarantee === 'eventual' ? undefined : needs.guarantee,
      precaution: needs.reason,
      staysOnReplicas: options.on === 'replica',
      signal: options.signal,
      by: session,
      requester: session?.bookmark ?? options.requester,
      statement: options.statement,
      isStream: options.isStream,
      prefers: this.#callerRead?.bookmark,
      quiet: session?.quiet,
      mayRetry: read.retry !== undefined,
      isUncounted: read.isUncounted ?? options.isUncounted,
      cached: this.#cached,
    }
  }

  #begin(fence: Fence): void {
    const { router, useReplicas, commitWaitMs } = this.#parts.context
    if (this.#callerRead !== undefined) this.#parts.latest.callers.prepare(this.#callerRead, fence)
    const walk = new Walk(this.#requestOf(this.#read, fence))
    walk.slotWaitMs = this.#read.retry?.spentMs ?? 0
    this.#walk = walk
    if (useReplicas !== false) return
    const ladder = this.#ladderOf(this.#read, true)
    walk.primaryReason = reasonWithoutReplicas({ ...walk.request, ladder }, router, commitWaitMs)
  }

  /** A quorum rung with `fenced: false` reads from its newest node, even behind the fence. The outcome says so. */
  get #fence(): Fence {
    const { to, rung } = this.#stop!
    return to.kind === 'gather' && !rung.fenced ? NO_FENCE : this.#walk!.request.fence
  }

  #connect(to: Node | Gather): Promise<void> | undefined {
    if (to.kind === 'gather') return this.#gather(to)
    // At once, so that the caller's parallel reads choose the same replica.
    if (this.#callerRead !== undefined && to.role === 'replica') this.#callerRead.bookmark.replica = to
    const target = this.#parts.context.nodes.get(to)!
    const lease = target.take()
    if (lease === undefined) return this.#acquire(to, target)
    return this.#keep({ node: to, lease })
  }

  async #acquire(node: Node, target: N): Promise<void> {
    const { context, inFlight } = this.#parts
    const { signal } = this.#read.options
    const { rung, caller, mayMove, keepSlot } = this.#stop!
    const walk = this.#walk!
    const wait = takeController()
    let moved: Promise<void> | undefined
    const tryMove = () => {
      const stop = wait.signal.aborted ? undefined : context.router.moves.fromOverloaded(walk, rung, node)
      if (stop === undefined) return false
      wait.abort('moved')
      moved = this.#moveTo(stop, stop.to as Node)
      return true
    }
    const unwatch = mayMove ? context.router.overload.watch(node, tryMove, inFlight) : undefined
    const acquire = (own: AbortSignal): Promise<L> => {
      const askedAt = context.clock.now()
      return target.acquired(undefined, own, caller, walk.leftMsOn(node, keepSlot !== undefined)).catch(error => {
        const isBusy = mayMove && !own.aborted && context.engine.rerouteReasonOf(error, true) === 'busy'
        if (isBusy && context.router.overload.asksAgain(node, askedAt, walk.request.ladder)) return acquire(own)
        throw error
      })
    }
    let lease: L | undefined
    try {
      lease = await inFlight.arrival(node, acquire, signal, wait)
    } catch (error) {
      if (moved === undefined) throw signal?.aborted ? error : rerouted(error, node, true, context)
    } finally {
      unwatch?.(lease !== undefined)
      returnController(wait)
    }
    if (moved !== undefined) {
      lease?.release()
      return moved
    }
    if (lease === undefined) throw new Reroute(node.reachable ? 'new-incarnation' : 'unreachable')
    return this.#keep({ node, lease })
  }

  async #moveTo(stop: Stop, node: Node): Promise<void> {
    this.#leave()
    this.#stop = stop
    return this.#connect(node)
  }

  #keep(connection: NodeLease<L>): Promise<void> | undefined {
    this.#connection = connection
    return connection.node.balanced ? askServerIfDue(connection, this.#parts.context, this.#read.options.signal) : undefined
  }

  /** For a quorum read: asks several nodes for their positions, and keeps the connection of the newest. */
  async #gather(to: Gather): Promise<void> {
    this.#connection = await gatherFreshest(to, this.#fence, this.#parts.context, this.#read.options.signal)
    this.#connection.node.inFlight++
  }

  #check({ rung, to }: Stop, { node, lease }: NodeLease<L>): Pass<L> | Promise<void> {
    const { session, options, isTransaction } = this.#read
    const { clock, cluster } = this.#parts.context
    const { callers } = this.#parts.latest
    const fence = this.#fence
    const callerRead = this.#callerRead
    if (node.balanced) this.leaveIfUnfit(node, lease)
    // The server may have restarted or changed its role while the read waited.
    const hasChanged = to === node && !stillServes(cluster, node, lease, rung, fence)
    if (hasChanged || (rung.fenced && isOvertaken(fence, cluster, node))) {
      lease.release()
      throw new Reroute(hasChanged ? 'new-incarnation' : 'not-caught-up')
    }
    const source = (node.balanced && options.serverBehind?.(node)) || sourceOf(node, lease)
    if (rung.fenced && callerRead !== undefined && !callers.allows(callerRead, source)) {
      lease.release()
      return this.#raise(this.#walk!, source).finally(() => this.#leave())
    }
    this.#pass = {
      kind: 'pass',
      node,
      lease,
      fence,
      source,
      bookmark: callerRead?.bookmark,
      form: formOf(fence, session, node.balanced, node === cluster.primary),
      lineage: node.lineage,
      doubts: session?.causal.doubts ?? 0,
      floor: session && readFloor(node, cluster),
      staleMs: session && cluster.stalenessMs(node, clock.now()),
      use: isTransaction ? undefined : this.#parts.inFlight.enter(node, lease, true),
    }
    return this.#pass
  }

  /** Puts the read back on its first rung, with a fence that includes what its caller has seen. */
  async #raise(walk: Walk, source: Source): Promise<void> {
    const { session, options } = this.#read
    const { context, latest } = this.#parts
    const { request } = walk
    const startedAt = context.clock.now()
    const raised = await latest.callers.raise(this.#callerRead!, source, request.fence, options.signal)
    walk.waitedMs += context.clock.now() - startedAt
    const fence = raised ?? (await untilAborted(Promise.resolve(latest.of(session, options, request.ladder)), options.signal))
    walk.request = { ...request, fence }
    walk.restartAt(0)
  }

  /**
   * The wait for a silent primary has ended in a failover. Before the new primary serves, this checks which of the session's
   * writes it has.
   */
  async #fenceAnew(walk: Walk): Promise<void> {
    this.#awaited = undefined
    this.#connection?.lease.release()
    if (this.#stop !== undefined) this.#leave()
    const fence = await untilAborted(Promise.resolve(this.#fenceOf(this.#read)), this.#read.options.signal)
    walk.request = { ...walk.request, fence, cached: undefined }
    walk.restartAt(0)
  }

  #judge(pass: Pass<L>, answer: ReadAnswer<unknown>, isFenced: boolean): void {
    const { session } = this.#read
    const { cluster } = this.#parts.context
    const { node, fence, form, bookmark } = pass
    if (form === 'checked' && !covers(answer.checked, fence, cluster)) throw new Reroute('not-caught-up')
    if (isReplaced(fence, cluster, node)) throw new Reroute('not-caught-up')
    if (isFenced && isOvertaken(fence, cluster, node)) throw new Reroute('not-caught-up')
    if (isFenced && isOfUnknownTimeline(pass, answer, node, cluster)) throw new Reroute('not-caught-up')
    if (bookmark !== undefined) this.#parts.latest.callers.saw(bookmark, pass.source)
    if (session === undefined) return
    enterRead(session, pass, answer)
    session.served.readFrom(pass.floor, pass.staleMs)
  }

  #moveOn(error: unknown): void {
    const stop = this.#stop!
    this.#leave()
    this.#parts.context.router.failed(this.#walk!, stop, error)
  }

  #leave(): void {
    const stop = this.#stop!
    if (this.#pass?.use !== undefined) this.#parts.inFlight.leave(this.#pass.use)
    if (stop.to.kind === 'gather' && this.#connection !== undefined) this.#connection.node.inFlight--
    this.#stop = this.#connection = this.#pass = undefined
    stop.leave()
    if (stop.left !== undefined || stop.keepSlot !== undefined) this.#parts.context.router.overload.moveOverdue()
  }
}
