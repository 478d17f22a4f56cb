/**
 * With sessions, the reads of one HTTP request never go back in time.
 *
 * **The race.** A page lists orders on the primary, because the replica lacks the user's last write. That write arrives, and
 * the page loads the buyers from the replica. Both servers satisfy the fence, but the newest order's buyer is missing.
 *
 * **The rule** is commit wait's (`order/callers.ts`): a request may always stay on its server or go to the primary. Any
 * other server must have the *ceiling* of what the request has seen. The ceiling is in a bookmark, and not in the session's
 * positions, because a token would pass it on to the user's later requests.
 *
 * **Why commit wait's procedure is not enough.** With sessions, no position queries are sent anyway. Under steady writes each
 * read would ask for its ceiling, find the replica behind it, and then run on the primary after all. So a request asks at most
 * once per second, and reads from the primary in between. Only a wait brings it back, and a wait lasts as long as the replica
 * lags. That is worthwhile once the request has been reading for that long, since it is then likely to go on as long again.
 * One long pause hardly counts as reading: a call to another service neither loads the primary nor predicts more reads.
 *
 * **Exceptions.**
 *
 * - A read that the application has sent to the primary binds no later read. Otherwise one check of a login would keep every
 *   page on the primary. Scoped reads are exempt too, since their purpose is to ignore other writes.
 * - A read that the application keeps off the primary is not bound, nor is any read while the primary is down. Both could fail.
 *   A read that is on the primary for this rule does not wait for a primary that has gone silent (`execution/in-flight.ts`).
 * - The servers behind a balanced address count as one. To tell them apart, each read would need a position query.
 * - Outside a request, only the read pool is bound (`order/read-pool-bookmarks.ts`).
 */

import type { PrimaryReason } from '../../core/events/primary-reason.ts'
import { checkPrimary } from '../../core/execution/node-errors.ts'
import { isReadPool, type Share } from '../../core/fairness/pool-shares.ts'
import type { Ceiling } from '../../core/latest/ceiling.ts'
import type { Node } from '../../core/node/node.ts'
import type { Source } from '../../core/node/source.ts'
import { Position } from '../../core/position/position.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import { entriesOf, type Fence, opens, splitPosition } from '../../core/routing/fence.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { fallsBackToPrimary, limitsPrimary, usesOnlyPrimary } from '../../core/routing/primary.ts'
import type { ModeRead } from '../../core/seam/mode.ts'
import type { FenceChange, Raise, Walk } from '../../core/walk/walk.ts'
import { type Bookmark, neededOn, type Seen } from '../bookmarks/bookmark.ts'
import type { Pace } from '../bookmarks/pace.ts'
import type { CommitWaitContext } from '../commit-wait/context.ts'
import type { ReadInOrder } from '../options.ts'
import type { Session } from '../sessions/session/session.ts'
import type { BoundRead, Callers, OrderedRead } from './callers.ts'
import { LastingBookmark } from './read-pool-bookmarks.ts'

interface Parts {
  readonly context: CommitWaitContext
  readonly callers: Callers
}

const QUERY_EVERY_MS = 1_000
const MAX_WAIT_MS = 1_000
/** Outside a request, the read pool may wait this long for a replica, but then not again for this multiple of its wait. */
const LONG_WAIT_MS = 5_000
const LONG_WAIT_PAUSE_FACTOR = 10
/** A replica that has not advanced for this long may have stopped. */
const ADVANCING_MS = 2_000
/** Clearly above {@link MAX_WAIT_MS}, so that only a long wait is logged. */
const LOGGED_WAIT_MS = 2_000
const LONG_WAIT =
  "a read of db.replica.pool has waited for a replica's whole lag, because an earlier read ran on the primary, and older rows could make a job skip some. Reduce the lag. If a read needs no order, add the hint /* tidemark: replica */"
/** A page with so few reads does not wait in its first second. Time alone would not protect it: the known lag is a lower bound. */
const SHORT_PAGE_READS = 4
/** This much of a pause between two reads counts as reading, since an application needs time for the rows. */
const MAX_PAUSE_MS = 25

/** With the other reasons, the application's statement, option or method has asked for the primary. */
const CHOSEN_BY_TIDEMARK: ReadonlySet<PrimaryReason> = new Set([
  'behind',
  'no-replica',
  'replica-failed',
  'replica-overloaded',
  'replica-stuck',
  'replica-promoted',
  'long-chain',
  'replica-clock',
  'replica-ahead',
  'no-token',
  'late-writes',
  'catalog-pending',
  'not-understood',
])

/** A plain read pool ran these on its replica, so its application has not asked for the primary either. */
const MOVED_FROM_READ_POOL: ReadonlySet<PrimaryReason> = new Set(['transaction', 'isolation', 'connection-state'])

/** What decides which later reads a statement binds. */
export interface OrderFacts {
  readonly side?: 'primary' | 'replica' | undefined
  readonly share?: Share | undefined
  readonly scopes?: readonly ScopeId[] | undefined
  /** The statement's own guarantee, or else that of its scope. */
  readonly guarantee?: string | undefined
  /** Why it runs on the primary, if that is known. */
  readonly reason?: PrimaryReason | undefined
  /** Although only the primary can run it, it may return rows that replicas have too, as a join with an unlogged table does. */
  readonly showsReplicatedRows?: boolean | undefined
}

/** As {@link requestBookmarkOf}, but also for the read pool outside a request. */
export function orderBookmarkOf(session: Session | undefined, facts: OrderFacts, callers: Callers): Bookmark | undefined {
  if (!bindsLaterReads(facts)) return undefined

  const isInRequest = session?.needs.request?.isOver === false
  if (facts.side !== 'replica' || isInRequest) return requestBookmarkOf(session, facts.scopes)

  const guarantee = facts.guarantee === 'read-your-writes' ? session?.guarantee : (facts.guarantee ?? session?.guarantee)
  if (guarantee === 'eventual' || (guarantee === 'commit-wait' && session === undefined)) {
    const chosen = isReadPool(facts.share) ? facts.share.chosenReplica?.() : undefined
    return movesByItself(facts) ? callers.ofReadPool.unshared(chosen) : callers.ofReadPool.shared(chosen)
  }
  // With the other guarantees, the session's fence keeps the order.
  const needsOwn = guarantee === 'read-your-writes' && facts.scopes === undefined && session !== undefined
  return needsOwn ? callers.ofReadPool.of(session.bookmark) : undefined
}

/** Whether the statement runs on the primary for what it is, however healthy the replicas are. */
function movesByItself({ reason }: OrderFacts): boolean {
  return reason === 'primary-only' || reason === 'not-understood' || (reason !== undefined && MOVED_FROM_READ_POOL.has(reason))
}

function bindsLaterReads({ reason, side, showsReplicatedRows }: OrderFacts): boolean {
  if (reason === undefined || CHOSEN_BY_TIDEMARK.has(reason)) return true
  return reason === 'primary-only' ? showsReplicatedRows === true : side === 'replica' && MOVED_FROM_READ_POOL.has(reason)
}

/**
 * The bookmark in which a read is noted for its request. `undefined`: the read binds no later one. `reason`: why it runs on
 * the primary, if that is known.
 */
export function requestBookmarkOf(
  session: Session | undefined,
  scopes?: readonly ScopeId[],
  reason?: PrimaryReason,
): Bookmark | undefined {
  if (session?.guarantee !== 'read-your-writes') return undefined
  if (session.needs.request?.isOver !== false || session.family.isLongLived?.()) return undefined
  if (scopes !== undefined || (reason !== undefined && !CHOSEN_BY_TIDEMARK.has(reason))) return undefined

  return session.family.requestBookmark
}

/** A server as a request's bookmark knows it. */
export function requestSourceOf(source: Source): Source {
  const { node } = source
  return node.balanced ? { node, incarnation: node.id } : source
}

/** Whether a read must see what its request has seen. A `latest` read does so anyway. */
export function isBoundToRequest(read: ModeRead, ladder = read.mode.ladder(read)): boolean {
  const { needs, options } = read
  if (needs.guarantee !== 'read-your-writes' || options.scopes !== undefined || options.on === 'replica') return false
  return ladder.some(fallsBackToPrimary)
}

/** Begins a read that the ladder routes. `undefined`: it neither binds nor is bound. */
export function beginRequestRead(
  read: ReadInOrder,
  session: Session | undefined,
  { context, callers }: Parts,
): RequestRead | undefined {
  const { side, share, scopes, on, lagCheckOf } = read.options
  const guarantee = lagCheckOf === undefined ? read.needs.guarantee : undefined
  const bookmark = orderBookmarkOf(lagCheckOf ?? session, { side, share, scopes, guarantee }, callers)
  if (bookmark === undefined) return undefined

  const ladder = read.mode.ladder(read)
  const isPrimaryOnly = ladder.every(usesOnlyPrimary)
  if (isPrimaryOnly) return undefined

  if (bookmark instanceof LastingBookmark) {
    const isBound = on !== 'replica' && ladder.some(fallsBackToPrimary)
    return new RequestRead(context, callers, bookmark, isBound, bookmark)
  }
  return new RequestRead(context, callers, bookmark, isBoundToRequest(read, ladder), lagCheckOf?.bookmark)
}

/**
 * How much of the next pause counts as reading. From the sixth read on, a pause may double the time counted so far. The pauses
 * of a loop therefore soon count in full, while a single pause adds little to a page whose reads were quick.
 */
function pauseLimitMs({ run, readingMs }: Pace): number {
  return run > SHORT_PAGE_READS + 1 ? Math.max(MAX_PAUSE_MS, readingMs) : MAX_PAUSE_MS
}

/** One read of a request. */
export class RequestRead implements OrderedRead {
  /** Names the replica that the read stays with, if its own session's bookmark does not. */
  readonly prefers: Bookmark | undefined
  readonly #context: CommitWaitContext
  readonly #callers: Callers
  readonly #read: BoundRead
  /** The preference when the read began. A read in flight must not undo a later one. */
  readonly #preferred: Node | undefined
  /** In a dry run: the primary only stands in for a replica. */
  #standsIn = false

  /** Without `isBound`, the read may go to any server, and only binds later reads. */
  constructor(context: CommitWaitContext, callers: Callers, bookmark: Bookmark, isBound: boolean, prefers?: Bookmark) {
    this.prefers = prefers
    this.#preferred = prefers?.replica
    this.#context = context
    this.#callers = callers
    this.#read = callers.beginRead(bookmark, isBound)
    this.#countTime(pauseLimitMs(bookmark.pace))
  }

  /** Whether a server that satisfies the read's present fence may serve it. A `Node` stands for its last known incarnation. */
  allows(server: Source | Node, raise?: Raise): boolean {
    const { seen } = this.#read
    if (seen === undefined || raise?.ceiling === seen.all) return true
    // The router would keep the read on its last replica. Its connection's `Source` is still checked, which starts the wait.
    if (server === this.#preferred && raise === undefined && this.#isReturning(seen)) return true

    const source = requestSourceOf('node' in server ? server : { node: server, incarnation: server.incarnation })
    if (raise?.ceiling === neededOn(source, seen)) return true
    // No position of a balanced address is ever known, so a lasting bookmark would never be satisfied there.
    if (source.node.balanced && this.#read.bookmark instanceof LastingBookmark) return true
    return !this.#context.cluster.writable || this.#callers.allows(this.#read, source)
  }

  /** Whether the read pool has come to prefer another replica than the one that has answered last. */
  #isReturning({ source }: Seen): boolean {
    return this.#read.bookmark instanceof LastingBookmark && source.node.role === 'replica' && source.node !== this.#preferred
  }

  async raise(walk: Walk, source: Source): Promise<FenceChange> {
    const { clock } = this.#context
    const { fence, ladder, raise, signal } = walk.request
    const ceiling = neededOn(requestSourceOf(source), this.#read.seen)!

    const startedAt = clock.now()
    const { bookmark } = this.#read
    if (!(bookmark instanceof LastingBookmark)) await this.#queryIfDue(source.node, ceiling, signal)
    else if (startedAt >= bookmark.pace.waitsFrom) await this.#waitToReturn(bookmark, source.node, ceiling, signal)
    else if (ladder.some(limitsPrimary)) await this.#queryForTakeover(ceiling, signal)
    walk.waitedMs += clock.now() - startedAt

    const withoutPrimary = raise?.withoutPrimary ?? fence
    return {
      fence: this.#join(fence, ceiling),
      raise: { ceiling, withoutPrimary, isLasting: bookmark instanceof LastingBookmark },
    }
  }

  /** In a dry run: corrects the `reason` that the read's own fence predicts. It sends no position query. */
  predict(reason: PrimaryReason): PrimaryReason {
    const { bookmark, seen } = this.#read
    if (reason !== 'replicas-off') return reason
    if (seen !== undefined && !this.#wouldReturn(seen.all)) return 'behind'

    if (seen !== undefined) bookmark.seen = undefined
    this.#standsIn = true
    return reason
  }

  saw(source: Source): void {
    this.#countTime()
    const { prefers } = this
    if (prefers !== undefined && prefers.replica === this.#preferred && source.node.role === 'replica')
      prefers.replica = source.node
    if (!this.#standsIn) this.#callers.saw(this.#read.bookmark, requestSourceOf(source))
  }

  stream<R>(source: Source, answer: Promise<R>): Promise<R> {
    return this.#standsIn ? answer : this.#callers.stream(this.#read.bookmark, requestSourceOf(source), answer)
  }

  /** Adds the time since a read of the request last began or ended, so that concurrent reads count once. */
  #countTime(limitMs = Number.POSITIVE_INFINITY): void {
    const { pace } = this.#read.bookmark
    const now = this.#context.clock.now()
    pace.readingMs += Math.min(limitMs, now - (pace.countedUntil ?? now))
    pace.countedUntil = now
  }

  /** Learns the ceiling's position and waits for it on `replica`, as far as either is worthwhile now. */
  async #queryIfDue(replica: Node, ceiling: Ceiling, signal: AbortSignal | undefined): Promise<void> {
    const { clock, cluster } = this.#context
    const { bookmark } = this.#read
    bookmark.pace.lagMs = Math.max(bookmark.pace.lagMs, replica.replay.lagMs)

    const limitMs = this.#waitLimitMs(replica)
    const mayHaveArrived = replica.balanced || !cluster.isBehind(replica)
    const isDue =
      limitMs > 0 ? clock.now() >= bookmark.pace.waitsFrom : mayHaveArrived && clock.now() >= bookmark.pace.queriesFrom
    if (!isDue) return

    await this.#callers.wait(bookmark, replica, ceiling, signal, limitMs)
    bookmark.pace.queriesFrom = clock.now() + QUERY_EVERY_MS
    if (limitMs > 0) bookmark.pace.waitsFrom = bookmark.pace.queriesFrom

    // If the primary has just gone silent, the read must not be sent there.
    if (this.#callers.positionOf(ceiling) === undefined) await checkPrimary(this.#context, signal)
  }

  /**
   * Waits for `replica` with a bookmark that many callers may share. All of them wait until one wait fails, because a single
   * read on the primary would raise the ceiling for the others again.
   */
  async #waitToReturn(
    bookmark: LastingBookmark,
    replica: Node,
    ceiling: Ceiling,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const { clock } = this.#context
    const startedAt = clock.now()

    bookmark.pace.lagMs = replica.replay.lagMs
    const limitMs = startedAt < bookmark.longWaitsFrom ? MAX_WAIT_MS : this.#longWaitMs(replica)
    await this.#callers.wait(bookmark, replica, ceiling, signal, limitMs)

    const now = clock.now()
    const waitedMs = now - startedAt
    if (waitedMs > MAX_WAIT_MS) bookmark.longWaitsFrom = now + LONG_WAIT_PAUSE_FACTOR * waitedMs
    if (waitedMs > LOGGED_WAIT_MS) this.#context.log.once('wait-to-return', LONG_WAIT)
    bookmark.pace.waitsFrom = Math.min(bookmark.pace.waitsFrom, now + Math.max(QUERY_EVERY_MS, 2 * waitedMs))

    if (this.#callers.positionOf(ceiling) === undefined) await checkPrimary(this.#context, signal)
  }

  /**
   * Under steady writes, only a wait of the replica's whole lag brings the reads back without going back in time. So a replica that
   * keeps replaying gets that time, at any lag at which it may serve.
   */
  #longWaitMs({ replay }: Node): number {
    const { clock, cluster } = this.#context
    return clock.now() - replay.advancedAt < ADVANCING_MS ? Math.max(LONG_WAIT_MS, cluster.lagLimits.stuckMs) : LONG_WAIT_MS
  }

  /**
   * For a read that does not wait, and may have to queue for a slot on the primary. A replica can take it out of that queue only
   * by a known position. Otherwise the user's limit would fail a burst of reads, although the replica has long caught up.
   */
  async #queryForTakeover(ceiling: Ceiling, signal: AbortSignal | undefined): Promise<void> {
    if (this.#callers.positionOf(ceiling) === undefined) await this.#callers.query(ceiling, signal)
    if (this.#callers.positionOf(ceiling) === undefined) await checkPrimary(this.#context, signal)
  }

  /** How long the read may wait for `replica`. 0: a wait would be useless, or too long for this request. */
  #waitLimitMs(replica: Node): number {
    const { pace, streams = [] } = this.#read.bookmark
    const { run, readingMs, lagMs } = pace
    // Each further row from another server raises the ceiling again.
    const streamsElsewhere = [...streams].some(({ node }) => node !== replica)
    if (replica.balanced || streamsElsewhere) return 0

    const isLong = readingMs >= MAX_WAIT_MS || (run > SHORT_PAGE_READS && readingMs >= Math.max(lagMs, replica.replay.lagMs))
    // The lag alone would leave no time for the poll that reports the arrival.
    return isLong ? Math.min(MAX_WAIT_MS, 2 * readingMs) : 0
  }

  #join(fence: Fence, ceiling: Ceiling): Fence {
    // The other kinds need the primary anyway. And after a failover during the read, only its own fence can reveal a lost write.
    const isJoinable = fence.kind === 'none' || (fence.kind === 'at' && this.#context.cluster.isWritten(fence.lineage))
    if (!isJoinable) return fence

    const own = fence.kind === 'at' ? entriesOf(fence) : []
    const position = this.#callers.positionOf(ceiling)
    if (position !== undefined) return { ...fence, kind: 'at', ...splitPosition(Position.of([...own, ...entriesOf(position)])) }

    // Without `isLatest`, the read would fetch the primary's position for the session, and so for its token.
    return { ...fence, kind: 'primary', position: Position.of(own), because: 'behind', isLatest: true }
  }

  /** For a dry run: whether a replica has the ceiling, or would get it within a wait. */
  #wouldReturn(ceiling: Ceiling): boolean {
    const { cluster } = this.#context
    const position = this.#callers.positionOf(ceiling)
    const hasIt = (node: Node) => (position === undefined ? !cluster.isBehind(node) : opens({ kind: 'at', ...position }, node))
    return cluster.nodes.some(node => isReadable(node, undefined) && (hasIt(node) || node.replay.lagMs < this.#waitLimitMs(node)))
  }
}
