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
 * 2. `read-request.ts` (step 1), `still-serves.ts` (step 4) and `attempt.ts` (step 5).
 * 3. `read-form.ts`: which position queries travel with the read.
 * 4. `request-order.ts`: what an HTTP request's earlier reads add to the fence.
 * 5. The special cases: `gather.ts` (quorums), `own-values.ts` (the session cache), `read-on-primary.ts`.
 */

import type { CallerRead } from '../commit-wait/callers.js'
import type { Outcome } from '../events/outcome.js'
import type { EngineNode, Lease } from '../execution/engine.js'
import type { NodeLease } from '../execution/execution-context.js'
import type { FailoverRetry } from '../execution/failover-retry.js'
import { isLostExecution, LostExecutions } from '../execution/lost-executions.js'
import { rerouted } from '../execution/node-errors.js'
import { isForReplicasOnly, type PrimaryRetry } from '../execution/replica-errors.js'
import type { Node } from '../node/node.js'
import { NotReadyError } from '../routing/degrade.js'
import { type Fence, isOvertaken, opens } from '../routing/fence.js'
import type { Cached, CacheEntry, Gather } from '../routing/ladder.js'
import { NotServedError } from '../routing/not-served-error.js'
import { usesPrimary } from '../routing/primary.js'
import { reasonWithoutReplicas } from '../routing/replicas-off.js'
import { Reroute } from '../routing/reroute.js'
import type { Stop } from '../routing/router.js'
import { Walk } from '../routing/walk.js'
import { type Source, sourceOf } from '../session/bookmark.js'
import { returnController, takeController } from '../support/spare-controllers.js'
import { untilAborted } from '../support/until-aborted.js'
import { type Attempt, fenceOfAttempt, mayBeStale, type Pass } from './attempt.js'
import { leaveIfUnfit, pollServerIfDue } from './balanced-connection.js'
import { gatherFreshest } from './gather.js'
import { enterRead, formOf, type ReadAnswer, readFloor } from './read-form.js'
import { fenceFor, ladderFor, type ReadingParts, requestFor, type WantedRead } from './read-request.js'
import { beginRequestRead, type RequestRead } from './request-order.js'
import { stillServes } from './still-serves.js'

export type { Pass, ReadingParts, WantedRead }

/** A connection that is ready now, or a promise that resolves when the current attempt has one. */
type Connecting<L extends Lease> = NodeLease<L> | Promise<unknown>

export class Reading<L extends Lease, N extends EngineNode<L> = EngineNode<L>> {
  readonly #parts: ReadingParts<L, N>
  readonly #read: WantedRead
  readonly #cached: CacheEntry | undefined
  readonly #callerRead: CallerRead | undefined
  /** Set once the fence is known. */
  #walk: Walk | undefined
  /** Set while the read has a destination. */
  #attempt: Attempt<L> | undefined
  /** The timeline of the primary that the read has waited for as its last resort. */
  #awaitedTimeline: string | undefined
  /** Set for a read of an HTTP request with sessions. */
  #requestRead: RequestRead | undefined
  /** Set once a replica has answered with an error that the primary may not have. */
  #primaryRetry: PrimaryRetry | undefined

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
    const { cluster, router } = this.#parts.context

    const walk = this.#walk ?? this.#computeFence()
    if (!(walk instanceof Walk)) return walk

    for (;;) {
      const hasFailedOver = this.#awaitedTimeline !== undefined && this.#awaitedTimeline !== cluster.lineage
      if (hasFailedOver) return this.#recomputeFence(walk)
      if (this.#requestRead?.mayLackPrimary) return this.#lowerFence(walk, this.#requestRead)

      const stop = this.#attempt?.stop ?? router.next(walk)
      if (stop instanceof Promise) return stop.then(known => this.#beginAttempt(walk, known))

      const attempt = this.#attempt ?? this.#beginAttempt(walk, stop)
      const awaitsPrimary = walk.isLastResort && fenceOfAttempt(attempt).kind !== 'possibly-lost'
      if (awaitsPrimary) this.#awaitedTimeline = cluster.lineage
      if (stop.to.kind === 'cached') return stop.to

      // Checked before connecting, so that the read does not queue for a replica that it cannot use.
      const raising = stop.to.kind === 'node' && !attempt.connection && this.#raiseForRequest(attempt, sourceOf(stop.to, stop.to))
      if (raising) return raising

      try {
        const connection = attempt.connection ?? this.#connect(attempt, stop.to)
        if ('lease' in connection) return this.#check(attempt, connection)
        return connection.catch(error => this.#failAttempt(error))
      } catch (error) {
        this.#failAttempt(error)
      }
    }
  }

  /** The second half. `undefined`: the answer does not count, and the caller must {@link choose} again. */
  accept(answer: ReadAnswer<unknown>): Outcome | undefined {
    const attempt = this.#currentAttempt()
    const { stop, pass } = attempt

    // A cached value has no pass, and a transaction judges its own reads.
    if (pass?.use !== undefined) {
      try {
        if (mayBeStale(pass, answer, stop.rung.fenced, this.#parts.context.cluster)) throw new Reroute('not-caught-up')
        this.#noteSeen(pass, answer)
      } catch (error) {
        this.fail(error)
        return undefined
      }
    }

    if (pass !== undefined) this.#requestRead?.saw(pass.source)
    if (stop.keepSlot !== undefined) this.#read.options.onMoved?.(stop.keepSlot())
    if (this.#primaryRetry && pass?.node.role === 'primary') this.#parts.replicaErrors.logSuccess(this.#primaryRetry)
    this.#endAttempt(attempt)
    return this.#reportOutcome(attempt)
  }

  /** @internal For a read whose rows reach the caller before its `answer` is whole. */
  stream<R>({ bookmark, source }: Pass<L>, answer: Promise<R>): Promise<R> {
    return this.#parts.latest.callers.stream(bookmark, source, this.#requestRead?.stream(source, answer) ?? answer)
  }

  /** For the proxy: times a read, to detect an overloaded replica. Call it on sending, and the returned function at the end. */
  time(): (() => void) | undefined {
    const { statement, on } = this.#read.options
    if (statement === undefined || on === 'replica') return undefined

    const { stop, pass } = this.#currentAttempt()
    return pass && this.#parts.context.router.overload.time(statement, pass.node, stop.left)
  }

  /** The attempt has failed. Throws unless another node may serve: the caller must then {@link choose} again. */
  fail(error: unknown): void {
    const use = this.#attempt?.pass?.use
    if (use !== undefined && isLostExecution(error, this.#parts.context.engine)) this.#countLost(use.node)

    if (use === undefined) this.#failAttempt(error)
    else if (use.successor === undefined) this.#failAttempt(this.#rerouteFor(error, use.node))
    // Another server took over. If it has the same address, it may serve the read.
    else this.#failAttempt(new Reroute(use.successor === use.node.id ? 'new-incarnation' : 'unreachable', error))
  }

  /** @internal The error for the caller of a read that has ended. If no primary could retry it, that is the replica's error. */
  finalError(error: unknown): unknown {
    const isEndOfLadder = error instanceof NotServedError || error instanceof NotReadyError
    return isEndOfLadder && this.#primaryRetry !== undefined ? this.#primaryRetry.cause : error
  }

  /** @internal Whether the read needed the primary only for a floor or its request's order, and the primary has failed since. */
  mayDropFloor(error: unknown): boolean {
    const isNotServed = error instanceof NotServedError
    const floor = this.#walk?.request.fence.floor
    const wasBlocked = isNotServed && (floor === 'blocks' || floor === 'expired')
    const wasRaised = (isNotServed || error instanceof NotReadyError) && this.#requestRead?.ownFence !== undefined
    return (wasBlocked || wasRaised) && !this.#parts.context.cluster.writable
  }

  /** @internal After an error that has ended the read: resolves when it may start over on the next primary, or else rejects. */
  async waitForPrimary(error: unknown, retry: FailoverRetry): Promise<void> {
    const { cluster, router } = this.#parts.context
    const { needs, options } = this.#read
    const walk = this.#walk
    if (walk === undefined || !(error instanceof NotServedError)) throw error

    const fallsBack = needs.fallsBack && !cluster.writable
    const mayWait = !fallsBack && walk.lost?.allowsPrimary !== false && walk.request.ladder.some(usesPrimary)
    if (mayWait && (await retry.afterError(error, options.signal))) return

    router.publishRefusal(walk, error)
    throw error
  }

  /** See `balanced-connection.ts`. A caller with sockets of its own calls this before it sends. */
  leaveIfUnfit(node: Node, connection: Pick<Lease, 'incarnation' | 'release'>): void {
    const { walk, stop } = this.#currentAttempt()
    leaveIfUnfit(walk, stop.rung, node, connection, this.#parts.context)
  }

  /** Step 1. With its fence, the read can start down the ladder. */
  #computeFence(): Walk | Promise<Walk> {
    const fence = fenceFor(this.#read, this.#parts)
    if (fence instanceof Promise) return untilAborted(fence, this.#read.options.signal).then(known => this.#beginWalk(known))
    return this.#beginWalk(fence)
  }

  #beginWalk(fence: Fence): Walk {
    const { context, latest } = this.#parts
    if (this.#callerRead !== undefined) latest.callers.prepare(this.#callerRead, fence)

    this.#requestRead = beginRequestRead(this.#read, this.#parts)

    const walk = new Walk(requestFor(this.#read, fence, context, this.#callerRead?.bookmark, this.#cached, this.#requestRead))
    walk.slotWaitMs = this.#read.retry?.spentMs ?? 0
    walk.lost = this.#read.lost
    this.#walk = walk
    this.#skipFailedSetups(walk)

    if (context.useReplicas === false) {
      const withReplicas = { ...walk.request, ladder: ladderFor(this.#read, context, true) }
      const reason = reasonWithoutReplicas(withReplicas, context.router, context.commitWaitMs)
      walk.primaryReason = this.#requestRead?.predict(reason) ?? reason
    }
    return walk
  }

  /** A read that the primary cannot take over still tries such a replica, since the alternative is to fail. */
  #skipFailedSetups(walk: Walk): void {
    const { context, failedSetups } = this.#parts
    const { fence, ladder } = walk.request
    const paused = failedSetups.paused()
    if (!paused?.length || !context.cluster.writable || isForReplicasOnly(undefined, ladder)) return

    for (const node of paused) walk.exclude(node)

    const wouldHaveServed = ladder.some(rung => !rung.fallback) && paused.some(node => node.balanced || opens(fence, node))
    if (wouldHaveServed) walk.primaryReason = 'replica-failed'
  }

  /**
   * The wait for a silent primary has ended in a failover. Before the new primary serves, this checks which of the session's
   * writes it has.
   */
  async #recomputeFence(walk: Walk): Promise<void> {
    this.#abandonAttempt()
    this.#requestRead?.lower()

    const fence = await untilAborted(Promise.resolve(fenceFor(this.#read, this.#parts)), this.#read.options.signal)
    walk.request = { ...walk.request, fence, cached: undefined }
    walk.restartAt(0)
  }

  /** If `source` may lack something that the read's HTTP request has seen, starts the read again with a higher fence. */
  #raiseForRequest(attempt: Attempt<L>, source: Source): Promise<void> | undefined {
    const { walk, stop } = attempt
    if (!stop.rung.fenced || this.#requestRead?.allows(source) !== false) return undefined

    this.#abandonAttempt()
    return this.#requestRead.raise(walk, source)
  }

  /** See `Use.leavesPrimary`. A stream could not start again. */
  #leavesPrimary(): (() => boolean) | undefined {
    const requestRead = this.#requestRead
    if (requestRead?.ownFence === undefined || this.#read.options.isStream) return undefined
    return () => requestRead.hasReplicaForOwnFence(this.#walk!)
  }

  #lowerFence(walk: Walk, requestRead: RequestRead): Promise<void> {
    this.#abandonAttempt()
    return requestRead.restoreFence(walk)
  }

  /** Gives up the present destination, if any, before the read has been sent there. */
  #abandonAttempt(): void {
    this.#awaitedTimeline = undefined
    if (this.#attempt === undefined) return

    this.#attempt.connection?.lease.release()
    this.#endAttempt(this.#attempt)
  }

  /** Step 2 has found a destination. */
  #beginAttempt(walk: Walk, stop: Stop): Attempt<L> {
    this.#attempt = { walk, stop, connection: undefined, pass: undefined }
    return this.#attempt
  }

  #currentAttempt(): Attempt<L> {
    if (this.#attempt === undefined) throw new TypeError('the read has no destination: call choose() first')
    return this.#attempt
  }

  /** Step 3. */
  #connect(attempt: Attempt<L>, to: Node | Gather): Connecting<L> {
    if (to.kind === 'gather') return this.#connectToFreshest(attempt, to)

    // Noted at once, so that the caller's parallel reads choose the same replica.
    if (this.#callerRead !== undefined && to.role === 'replica') this.#callerRead.bookmark.replica = to

    const pool = this.#parts.context.nodes.get(to)!
    const lease = pool.take()
    if (lease === undefined) return this.#waitForConnection(attempt, to, pool)
    return this.#keepConnection(attempt, { node: to, lease })
  }

  /** Waits in the pool's queue. If the replica is overloaded, the read may move to another server meanwhile. */
  async #waitForConnection(attempt: Attempt<L>, node: Node, pool: N): Promise<unknown> {
    const { context, inFlight } = this.#parts
    const { signal } = this.#read.options
    const { walk, stop } = attempt
    const wait = takeController()

    let moved: Promise<unknown> | undefined
    const tryMove = () => {
      const next = wait.signal.aborted ? undefined : context.router.moves.fromOverloaded(walk, stop.rung, node)
      if (next === undefined) return false
      wait.abort('moved')
      moved = this.#moveTo(attempt, next, next.to as Node)
      return true
    }
    const unwatch = stop.mayMove ? context.router.overload.watch(node, tryMove, inFlight) : undefined

    let lease: L | undefined
    try {
      lease = await inFlight.arrival(node, own => this.#acquire(attempt, node, pool, own), signal, wait, this.#leavesPrimary())
    } catch (error) {
      if (moved === undefined) throw signal?.aborted ? error : this.#connectFailed(error, node)
    } finally {
      unwatch?.(lease !== undefined)
      returnController(wait)
    }

    if (moved !== undefined) {
      lease?.release()
      return moved
    }
    if (lease === undefined) throw new Reroute(node.reachable ? 'new-incarnation' : 'unreachable')
    this.#parts.failedSetups.noteSuccess(node)
    return this.#keepConnection(attempt, { node, lease })
  }

  #connectFailed(error: unknown, node: Node): unknown {
    const { context, failedSetups } = this.#parts
    const reroute = rerouted(error, node, true, context)
    if (reroute !== error && context.cluster.nodes.includes(node)) failedSetups.noteFailure(node, error)
    return reroute
  }

  /** Asks the pool for a connection. Retries after a timeout while a busy replica's queue advances (`overload.ts`). */
  #acquire(attempt: Attempt<L>, node: Node, pool: N, signal: AbortSignal): Promise<L> {
    const { clock, engine, router } = this.#parts.context
    const { walk, stop } = attempt
    const requestedAt = clock.now()

    return pool.acquired(undefined, signal, stop.caller, walk.leftMsOn(node)).catch(error => {
      const isBusy = stop.mayMove && !signal.aborted && engine.rerouteReasonOf(error, true) === 'busy'
      if (isBusy && router.overload.shouldRetry(node, requestedAt, walk.request.ladder))
        return this.#acquire(attempt, node, pool, signal)
      throw error
    })
  }

  async #moveTo(from: Attempt<L>, stop: Stop, node: Node): Promise<unknown> {
    this.#endAttempt(from)
    return this.#connect(this.#beginAttempt(from.walk, stop), node)
  }

  #keepConnection(attempt: Attempt<L>, connection: NodeLease<L>): Connecting<L> {
    attempt.connection = connection
    if (!connection.node.balanced) return connection
    return pollServerIfDue(connection, this.#parts.context, this.#read.options.signal) ?? connection
  }

  /** For a quorum read: asks several nodes for their positions, and keeps the connection of the newest. */
  async #connectToFreshest(attempt: Attempt<L>, to: Gather): Promise<void> {
    attempt.connection = await gatherFreshest(to, fenceOfAttempt(attempt), this.#parts.context, this.#read.options.signal)
    attempt.connection.node.inFlight++
  }

  /** Step 4. Unless it returns a pass, it has released the connection. */
  #check(attempt: Attempt<L>, connection: NodeLease<L>): Pass<L> | Promise<void> {
    const { cluster } = this.#parts.context
    const { callers } = this.#parts.latest
    const { rung, to } = attempt.stop
    const { node, lease } = connection
    const fence = fenceOfAttempt(attempt)

    if (node.balanced) this.leaveIfUnfit(node, lease)

    // The server may have restarted or changed its role while the read waited.
    const hasChanged = to === node && !stillServes(cluster, node, lease, rung, fence)
    if (hasChanged || (rung.fenced && isOvertaken(fence, cluster, node))) {
      lease.release()
      throw new Reroute(hasChanged ? 'new-incarnation' : 'not-caught-up')
    }

    const source = (node.balanced && this.#read.options.serverBehind?.(node)) || sourceOf(node, lease)
    const callerRead = this.#callerRead
    const mayGoBackwards = rung.fenced && callerRead !== undefined && !callers.allows(callerRead, source)
    if (mayGoBackwards) {
      lease.release()
      return this.#raiseFence(attempt.walk, callerRead, source).finally(() => this.#endAttempt(attempt))
    }

    const raising = this.#raiseForRequest(attempt, source)
    if (raising !== undefined) return raising

    attempt.pass = this.#issuePass(connection, fence, source)
    return attempt.pass
  }

  #issuePass({ node, lease }: NodeLease<L>, fence: Fence, source: Source): Pass<L> {
    const { session, isTransaction } = this.#read
    const { clock, cluster } = this.#parts.context

    return {
      kind: 'pass',
      node,
      lease,
      fence,
      source,
      bookmark: this.#callerRead?.bookmark,
      form: formOf(fence, session, node.balanced, node === cluster.primary),
      lineage: node.lineage,
      doubts: session?.causal.doubts ?? 0,
      floor: session && readFloor(node, cluster),
      staleMs: session && cluster.stalenessMs(node, clock.now()),
      use: isTransaction ? undefined : this.#parts.inFlight.enter(node, lease, true, this.#leavesPrimary()),
    }
  }

  /** Puts the read back on its first rung, with a fence that includes what its caller has seen. */
  async #raiseFence(walk: Walk, callerRead: CallerRead, source: Source): Promise<void> {
    const { session, options } = this.#read
    const { context, latest } = this.#parts
    const { request } = walk

    const startedAt = context.clock.now()
    const raised = await latest.callers.raise(callerRead, source, request.fence, options.signal)
    walk.waitedMs += context.clock.now() - startedAt

    const fence = raised ?? (await untilAborted(Promise.resolve(latest.of(session, options, request.ladder)), options.signal))
    this.#requestRead?.lower()
    walk.request = { ...request, fence }
    walk.restartAt(0)
  }

  /** Step 6. */
  #noteSeen(pass: Pass<L>, answer: ReadAnswer<unknown>): void {
    if (pass.bookmark !== undefined) this.#parts.latest.callers.saw(pass.bookmark, pass.source)

    const { session } = this.#read
    if (session === undefined) return
    enterRead(session, pass, answer)
    session.served.readFrom(pass.floor, pass.staleMs)
  }

  #reportOutcome({ walk, stop, pass }: Attempt<L>): Outcome {
    const { session, options } = this.#read
    const outcome = this.#parts.context.router.served(walk, stop.rung, pass?.node)

    this.#read.outcome = outcome
    if (session !== undefined) session.lastOutcome = outcome
    options.onServed?.(outcome)
    return outcome
  }

  #countLost(node: Node): void {
    const { walk } = this.#currentAttempt()
    const lost = this.#read.lost ?? new LostExecutions()
    if (node === walk.triedPrimary) lost.addPrimary()
    else lost.addReplica(node)

    this.#read.lost = lost
    walk.lost = lost
  }

  /** Returns a `Reroute` if another node may run a read that was sent to `node`. Otherwise returns the error itself. */
  #rerouteFor(error: unknown, node: Node): unknown {
    const { context, replicaErrors } = this.#parts
    const mayRetry = !isForReplicasOnly(this.#read.options.on, this.#currentAttempt().walk.request.ladder)
    const retry = mayRetry && this.#primaryRetry === undefined ? replicaErrors.retryFor(error, node) : undefined

    this.#primaryRetry ??= retry
    return retry ?? rerouted(error, node, false, context)
  }

  /** Throws unless another node may serve. It looks the attempt up, because the read may have moved while it waited. */
  #failAttempt(error: unknown): void {
    const attempt = this.#currentAttempt()
    const { cluster, router } = this.#parts.context
    this.#endAttempt(attempt)

    const isUnreachable = error instanceof Reroute && error.reason === 'unreachable'
    if (isUnreachable && attempt.stop.to === cluster.primary) this.#requestRead?.doubtPrimary()
    router.failed(attempt.walk, attempt.stop, error)
  }

  /** Stops counting the read as in flight, and frees its slot. Does not release the connection. */
  #endAttempt({ stop, connection, pass }: Attempt<L>): void {
    if (pass?.use !== undefined) this.#parts.inFlight.leave(pass.use)
    if (stop.to.kind === 'gather' && connection !== undefined) connection.node.inFlight--
    this.#attempt = undefined
    stop.leave()

    const wasMoved = stop.left !== undefined || stop.keepSlot !== undefined
    if (wasMoved) this.#parts.context.router.overload.moveOverdue()
  }
}
