/** Takes a read to a node that may serve it, and to another one when that node fails. */

import type { Node, QuickKind } from '../cluster/node.js'
import type { Outcome, Served } from '../events/outcome.js'
import { type Fence, isOvertaken, isReplaced, NO_FENCE } from '../routing/fence.js'
import type { CacheEntry, Gather, Ladder, Rung } from '../routing/ladder.js'
import { isQuorum } from '../routing/quorum.js'
import { reasonWithoutReplicas } from '../routing/replicas-off.js'
import { Reroute } from '../routing/reroute.js'
import { type ReadRequest, Walk } from '../routing/walk.js'
import { type Bookmark, type Source, sourceOf } from '../session/bookmark.js'
import type { Session } from '../session/session.js'
import { untilAborted } from '../support/until-aborted.js'
import type { TokenlessGuarantee } from '../token/history.js'
import type { ScopeId } from '../token/scope.js'
import { BehindCaller, type Visit } from './callers.js'
import type { EngineNode, Lease } from './engine.js'
import type { ExecutionContext } from './execution-context.js'
import type { Fences } from './fences.js'
import { gatherFreshest } from './gather.js'
import type { InFlight } from './in-flight.js'
import type { LatestFences } from './latest-fences.js'
import { rerouted } from './node-errors.js'
import { type OwnValue, ownResult, readOwn } from './own-values.js'
import { covers, enterRead, formOf, isOfUnknownHistory, type ReadAnswer, type ReadForm, readFloor } from './read-form.js'
import { stillServes } from './still-serves.js'

export interface RouteOptions {
  /** `latest`: this read sees every commit that was acknowledged before it began. Default: as its scope says. */
  readonly guarantee?: 'latest' | undefined
  /** Overrides the session's ladder for this read. */
  readonly ladder?: Ladder | undefined
  /**
   * Ends the wait for a replica or for a connection. It does not end a statement that runs already: the function that
   * sends the statement must do that.
   */
  readonly signal?: AbortSignal | undefined
  /** @deprecated Has no effect: each read has a connection to itself. */
  readonly quick?: QuickKind | undefined
  /**
   * For the option `latestByTable`: returns the only tables that the read may show, by the names of `Engine.readLog`. It
   * is called after the log was read, since that may have told of a change of the schema. Default: any table.
   */
  readonly tables?: (() => readonly string[] | undefined) | undefined
  /** The only scopes (keys, objects or tables) that the read touches. Default: it may touch everything. */
  readonly scopes?: readonly ScopeId[] | undefined
  /** Called when the read has been served and counted. Must not throw. */
  readonly onServed?: ((outcome: Outcome) => void) | undefined
  /** @internal See `ReadRequest.isUncounted`. */
  readonly isUncounted?: boolean
  /** @internal The caller whose reads must not go backwards (`callers.ts`). Default: the session, if it has commit wait. */
  readonly bookmark?: Bookmark | undefined
  /** @internal Rows reach the caller before the answer is whole. */
  readonly isStream?: boolean | undefined
  /** @internal For a caller with sockets of its own: the server that its socket to a balanced address leads to. */
  readonly serverBehind?: ((node: Node) => Source) | undefined
}

export interface ReadOptions<R> extends RouteOptions {
  /** Lets the session cache serve the read with the user's own recent value. For sessions only. */
  readonly own?: OwnValue<R> | undefined
}

/** Runs several reads on one connection, and releases it. Throws a `Reroute` when another node should serve them. */
export type ReadAttempt<L extends Lease, R> = (lease: L, node: Node, fence: Fence) => Promise<R>

/**
 * Sends one read over the connection `lease`, together with the questions for the server's position that `form`
 * names. Releases the lease when the read has ended. Rejects with the driver's own error. The engine's
 * `rerouteReasonOf` then tells whether another node is to be tried.
 */
export type SendRead<L extends Lease, R> = (lease: L, node: Node, form: ReadForm, fence?: Fence) => Promise<ReadAnswer<R>>

/** One read request: either a single statement (`send`), or several statements on one connection (`attempt`). */
interface Read<L extends Lease, R> {
  /** `undefined`: a read for no session. It has no fence, unless it has a `tokenless` guarantee. */
  readonly session: Session | undefined
  readonly tokenless?: TokenlessGuarantee | undefined
  readonly options: ReadOptions<R>
  readonly send?: SendRead<L, R>
  readonly attempt?: ReadAttempt<L, R>
  /** See `ReadRequest.isUncounted`. */
  readonly isUncounted?: boolean
  /** Set when the read has been served. */
  outcome?: Outcome
  /** Set when the read begins, if it has a caller. */
  visit?: Visit | undefined
}

export class Reads<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #fences: Fences<L, N>
  readonly #latest: LatestFences<L, N>
  readonly #inFlight: InFlight<L>

  constructor(context: ExecutionContext<L, N>, fences: Fences<L, N>, latest: LatestFences<L, N>, inFlight: InFlight<L>) {
    this.#context = context
    this.#fences = fences
    this.#latest = latest
    this.#inFlight = inFlight
  }

  /**
   * Runs one read, in these steps:
   *
   * 1. Compute the fence: the position that the server must have reached.
   * 2. Walk down the ladder, which chooses a node.
   * 3. Get a connection to that node, and check that the node may still serve the read. If it may lack something that
   *    the caller has seen, the read starts again with a higher fence.
   * 4. Send the read. If the server cannot answer, the read goes on down its ladder.
   *
   * `cached`: the user's own value from the session cache, which a `sessionCache` rung may serve.
   */
  async read<R>(read: Read<L, R>, cached?: CacheEntry): Promise<R> {
    const { session, options } = read
    const { cluster, nodes, router, useReplicas, commitWaitMs } = this.#context
    const visit = this.#visitOf(read)
    read.visit = visit
    // Promises are the greater part of what a read costs here. So each step is awaited only if it has to wait.
    const judged = this.#fenceOf(read)
    let fence = judged instanceof Promise ? await untilAborted(judged, options.signal) : judged
    if (visit !== undefined) this.#latest.callers.prepare(visit, fence)
    const walk = new Walk(this.#requestOf(read, fence, cached))
    if (useReplicas === false) walk.primaryReason = reasonWithoutReplicas(walk.request, cluster, commitWaitMs)
    for (;;) {
      const next = router.next(walk)
      const stop = next instanceof Promise ? await next : next
      const { rung, to } = stop
      let node: Node | undefined
      let result: R
      try {
        if (to.kind === 'cached') result = ownResult(options.own!, to.entry)
        else if (to.kind === 'gather') ({ node, result } = await this.#fromFreshest(read, to, rung, fence))
        else {
          node = to
          // At once, so that the caller's parallel reads choose the same replica.
          if (visit !== undefined && node.role === 'replica') visit.bookmark.replica = node
          const lease = nodes.get(node)!.take() ?? (await this.#connect(node, options.signal))
          if (!stillServes(cluster, node, lease, rung, fence)) throw this.#changed(lease)
          result = await this.#ask(read, node, lease, fence, rung)
        }
      } catch (error) {
        if (error instanceof BehindCaller) fence = await this.#raise(read, walk, error.source)
        else router.failed(walk, stop, error)
        continue
      } finally {
        stop.leave()
      }
      read.outcome = router.served(walk, rung, node)
      if (session !== undefined) session.lastOutcome = read.outcome
      options.onServed?.(read.outcome)
      return result
    }
  }

  /** As {@link read}, and tells how the read was served. */
  async readServed<R>(read: Read<L, R>, cached?: CacheEntry): Promise<Served<R>> {
    const result = await this.read(read, cached)
    return { result, outcome: read.outcome! }
  }

  /** Runs one read that the session cache may serve with the user's own recent value. */
  readOwn<R>(session: Session, own: OwnValue<R>, options: ReadOptions<R>, send: SendRead<L, R>): Promise<R> {
    const { signal, scopes, ladder = session.ladder ?? this.#context.ladder } = options
    const isAlone = signal !== undefined || ladder.some(isQuorum)
    const read = (cached?: CacheEntry) => this.readServed({ session, options, send }, cached)
    return readOwn(session, own, scopes, this.#context, read, signal, isAlone)
  }

  #visitOf<R>({ session, options, tokenless }: Read<L, R>): Visit | undefined {
    const bookmark = options.bookmark ?? session?.bookmark
    const isBound = tokenless === 'commit-wait' || (tokenless === undefined && options.bookmark !== undefined)
    return bookmark && this.#latest.callers.visit(bookmark, isBound)
  }

  /** Puts the read back on its first rung, with a fence that includes what its caller has seen. Returns that fence. */
  async #raise<R>({ session, options, visit }: Read<L, R>, walk: Walk, source: Source): Promise<Fence> {
    const { clock } = this.#context
    const { request } = walk
    const startedAt = clock.now()
    const raised = await this.#latest.callers.raise(visit!, source, request.fence, options.signal)
    walk.waitedMs += clock.now() - startedAt
    const fence =
      raised ?? (await untilAborted(Promise.resolve(this.#latest.of(session, options, request.ladder)), options.signal))
    walk.request = { ...request, fence }
    walk.index = 0
    return fence
  }

  #fenceOf<R>(read: Read<L, R>): Fence | Promise<Fence> {
    const { session, options } = read
    if (read.tokenless === 'commit-wait') return this.#latest.recent(session, options, this.#ladderOf(read))
    if (read.tokenless === 'latest') return this.#latest.of(session, options, this.#ladderOf(read))
    return session === undefined ? NO_FENCE : this.#fences.of(session, options.scopes, options.signal)
  }

  #ladderOf<R>({ session, options }: Read<L, R>): Ladder {
    if (this.#context.useReplicas === false) return this.#context.ladder
    return options.ladder ?? session?.ladder ?? this.#context.ladder
  }

  #requestOf<R>(read: Read<L, R>, fence: Fence, cached: CacheEntry | undefined): ReadRequest {
    const { session, options } = read
    return {
      fence,
      ladder: this.#ladderOf(read),
      guarantee: read.tokenless ?? session?.guarantee,
      signal: options.signal,
      by: session,
      prefers: read.visit?.bookmark,
      quiet: session?.quiet,
      isUncounted: read.isUncounted ?? options.isUncounted,
      cached,
    }
  }

  /** Waits for a connection to the node. */
  async #connect(node: Node, signal: AbortSignal | undefined): Promise<L> {
    const target = this.#context.nodes.get(node)!
    let lease: L | undefined
    try {
      lease = await this.#inFlight.arrival(node, target.acquired(undefined, signal))
    } catch (error) {
      throw signal?.aborted ? error : rerouted(error, node, true, this.#context)
    }
    if (lease === undefined) throw new Reroute(node.reachable ? 'new-incarnation' : 'unreachable')
    return lease
  }

  /**
   * Releases a read's connection, and returns the reason to try another node: the server has restarted or changed its
   * role while the read waited. (That was found when this read, or another one, opened a new connection.)
   */
  #changed(lease: L): Reroute {
    lease.release()
    return new Reroute('new-incarnation')
  }

  /** Runs a quorum read: asks several nodes for their positions, and reads from the newest on the same connection. */
  async #fromFreshest<R>(
    read: Read<L, R>,
    to: Gather,
    rung: Rung,
    fence: Fence,
  ): Promise<{ readonly result: R; readonly node: Node }> {
    // A rung without a fence serves what it finds. The outcome tells the caller.
    const required = rung.fenced ? fence : NO_FENCE
    const { node, lease } = await gatherFreshest(to, required, this.#context, read.options.signal)
    node.inFlight++
    try {
      return { result: await this.#ask(read, node, lease, required, rung), node }
    } finally {
      node.inFlight--
    }
  }

  /** Sends the read on its connection. Then the session remembers the position that the read has seen. */
  async #ask<R>(read: Read<L, R>, node: Node, lease: L, fence: Fence, rung: Rung): Promise<R> {
    const { session, options, send, attempt, visit } = read
    const { callers } = this.#latest
    const { clock, cluster } = this.#context
    if (rung.fenced && isOvertaken(fence, cluster, node)) {
      lease.release()
      throw new Reroute('not-caught-up')
    }
    const source = (node.balanced && options.serverBehind?.(node)) || sourceOf(node, lease)
    if (rung.fenced && visit !== undefined && !callers.allows(visit, source)) {
      lease.release()
      throw new BehindCaller(source)
    }
    if (send === undefined) return attempt!(lease, node, fence)
    // Taken before the read is sent: the read need not have seen what the node applies later.
    const floor = session && readFloor(node, cluster)
    const staleMs = session && cluster.stalenessMs(node, clock.now())
    const doubts = session?.doubts ?? 0
    const form = formOf(fence, session, node.balanced, node === cluster.primary)
    const sent = { form, fence, doubts, lineage: node.lineage }
    const use = this.#inFlight.enter(node, lease, true)
    try {
      const sending = send(lease, node, form, fence)
      const answer = await (options.isStream ? callers.stream(visit?.bookmark, source, sending) : sending)
      if (form === 'checked' && !covers(answer.checked, fence, cluster)) throw new Reroute('not-caught-up')
      if (isReplaced(fence, cluster, node)) throw new Reroute('not-caught-up')
      if (rung.fenced && isOvertaken(fence, cluster, node)) throw new Reroute('not-caught-up')
      if (rung.fenced && isOfUnknownHistory(sent, answer, node, cluster)) throw new Reroute('not-caught-up')
      if (visit !== undefined) callers.saw(visit.bookmark, source)
      if (session !== undefined) {
        enterRead(session, sent, answer)
        session.readFrom(floor, staleMs)
      }
      return answer.result
    } catch (error) {
      // Another server took over. If it has the same address, it may serve the read.
      if (use.successor !== undefined) throw new Reroute(use.successor === node.id ? 'new-incarnation' : 'unreachable', error)
      throw rerouted(error, node, false, this.#context)
    } finally {
      this.#inFlight.leave(use)
    }
  }
}
