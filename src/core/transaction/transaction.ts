/**
 * The order of events on a connection that a caller keeps for several statements: a transaction, or several in a row.
 *
 * **The problem.** A transaction's writes have no position until it commits. Its statements may belong to several sessions,
 * and their text does not prove where it ends.
 *
 * **Example.** Ann sends BEGIN, INSERT and COMMIT. A position from after the INSERT would lie before the commit record, so a
 * replica could reach it and not show the row. So her session is given the position from after the COMMIT.
 *
 * **The steps.**
 *
 * 1. Before a statement, its session joins the transaction. On the primary, the session's tokens say from now on that
 *    a write may be in flight.
 * 2. The engine sends it. An answer does not count if another server has become the primary meanwhile.
 * 3. If no transaction is open afterwards, the position is taken on the same connection. The
 *    server's answer decides that, not the text: a COMMIT may be answered with ROLLBACK, and DDL may commit.
 * 4. Every session that took part gets the position. Without one, as after a lost answer, they all become uncertain.
 * 5. The caller waits for commit wait and for the write policy. After a success, it may release the connection first.
 *    Commit wait also holds a ROLLBACK after writes, and an error outside a transaction: they may reveal other users' rows.
 *
 * **Order of reading.** `transaction-steps.ts` (the engine's side), `run` and `#end` in this file, `transaction-record.ts`
 * (writes and their sessions), `transaction-reads.ts` (outcomes). `npm run trace -- transaction` prints the calls.
 *
 * The engine moves a read-only transaction between servers (`engines/sql/pool/movable-transaction.ts`). A transaction that cannot
 * move any more is *pinned* to its replica. (A pinned *client* is one that keeps its connection to the primary.)
 */

import type { KeptValue } from '../../modes/caches/session-cache.ts'
import type { CommitWait } from '../../modes/commit-wait/commit-wait.ts'
import type { Commits } from '../../modes/commits/commits.ts'
import type { Bookmark, Seen } from '../../modes/order/bookmark.ts'
import type { Callers } from '../../modes/order/callers.ts'
import { orderBookmarkOf, RequestRead, requestBookmarkOf, requestSourceOf } from '../../modes/order/request-order.ts'
import type { LastWrite } from '../../modes/sessions/session/last-write.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { SessionGate } from '../../modes/sessions/session-gate.ts'
import type { Outcome } from '../events/outcome.ts'
import type { EngineNode, Lease } from '../execution/engine.ts'
import { OutcomeUnknownError } from '../execution/errors.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { FailoverWait } from '../execution/failover-wait.ts'
import type { InFlight, Use } from '../execution/in-flight.ts'
import type { PositionChecks } from '../latest/position-checks.ts'
import type { Node } from '../node/node.ts'
import { type Source, sourceOf } from '../node/source.ts'
import { isTokenless } from '../position/guarantee.ts'
import type { Position } from '../position/position.ts'
import { noteLackingRead } from '../read/read-on-primary.ts'
import { LATEST_WAIT_MS } from '../routing/wait-allowance.ts'
import type { WritePolicy } from '../routing/write-policy.ts'
import { NotServedError } from '../walk/not-served-error.ts'
import type { Transaction as PublicTransaction } from './public-transaction.ts'
import { TransactionReads } from './transaction-reads.ts'
import { TransactionRecord } from './transaction-record.ts'
import type { KeptLease, TransactionRoute } from './transaction-start.ts'
import {
  type StatementFacts,
  type Step,
  type StepAnswer,
  type StepOutcome,
  type StepPlan,
  type TransactionLink,
  takesSnapshot,
} from './transaction-steps.ts'

/** The parts of an executor that its transactions use. */
export interface TransactionContext<L extends Lease> {
  readonly context: ExecutionContext<L, EngineNode<L>>
  readonly inFlight: InFlight<L>
  readonly commitWait: CommitWait | undefined
  readonly callers: Callers
  readonly failover: FailoverWait
  readonly commits: Pick<Commits<L, EngineNode<L>>, 'entered' | 'acknowledged'>
  readonly gate: Pick<SessionGate, 'waitForOtherRegions'>
  readonly positions: Pick<PositionChecks<L, EngineNode<L>>, 'reachesLatest'>
}

/** A statement, and whether a transaction will be open after it, by its text. */
interface SentStep {
  readonly step: Step
  readonly expectsEnd: boolean
  readonly sentAt: number
  /** The caller's bookmark, and what the caller had seen when the statement was sent. */
  readonly bookmark: Bookmark | undefined
  readonly seen: Seen | undefined
  /** The outcome of a stream. It is counted when it begins, since its rows reach the application from then on. */
  readonly served?: Outcome | undefined
  /** Set by `stream`: the application gets the rows as they come, so the answer cannot be withheld. */
  readonly isDelivered?: boolean
}

/** What a statement's answer means for the transaction. It is decided before any session learns of it. */
interface StepEffect {
  /** Whether a transaction is open after the statement. */
  readonly isOpen: boolean
  /** The statement has failed, or has rolled back, perhaps only to a savepoint. */
  readonly isUndone: boolean
  /** A transaction that may have written has ended, so its sessions get the position. Also after a ROLLBACK. */
  readonly recordsEnd: boolean
  /** The session has monotonic reads, and must learn how new the returned rows are. */
  readonly boundsRead: boolean
}

/** How long a `latest` read waits for the replica when the transaction cannot move. Milliseconds. */
const PINNED_WAIT_MS = 10_000

export class Transaction<L extends Lease, K extends L = L> implements PublicTransaction<L, K> {
  readonly node: Node
  readonly lease: L
  readonly kept: K
  /** Whether each read must see every commit that was acknowledged before it, and runs on a replica. */
  readonly needsLatest: boolean
  readonly route: TransactionRoute | undefined
  /** The bookmark of the caller that has begun a read-only transaction. */
  bookmark: Bookmark | undefined
  held: Promise<unknown> | undefined
  /** Whether all reads of the open transaction use its first snapshot. `undefined`: not known. */
  keepsSnapshot: boolean | undefined
  readonly reads: TransactionReads<L>
  readonly #host: TransactionContext<L>
  readonly #link: TransactionLink<L, K>
  readonly #use: Use<L>
  readonly #source: Source
  readonly #record: TransactionRecord<L>
  /** See {@link cutIfSilent}. */
  #movableUse: Use<L> | undefined
  #isFresh = true
  #isLost = false
  #hasSnapshot = false
  #holdsLocks = false

  constructor(host: TransactionContext<L>, link: TransactionLink<L, K>, connection: KeptLease<L, K>, route?: TransactionRoute) {
    const { node, lease } = connection
    this.#host = host
    this.#link = link
    this.node = node
    this.lease = lease
    this.#source = sourceOf(node, lease)
    this.kept = connection.kept
    this.#use = connection.use
    this.#record = new TransactionRecord(host.context)

    this.route = route
    this.bookmark = route?.bookmark
    this.needsLatest = route !== undefined && isTokenless(route.outcome.guarantee) && !this.onPrimary
    this.reads = new TransactionReads(host.context, node, route?.outcome)
  }

  get isOpen(): boolean {
    return this.#link.statusOf(this.lease) !== 'idle'
  }

  /** Whether the open transaction can only be rolled back. */
  get hasFailed(): boolean {
    return this.#link.statusOf(this.lease) === 'failed'
  }

  get onPrimary(): boolean {
    return this.lease.writes !== undefined
  }

  /** Whether only BEGIN and statements such as SET LOCAL have run, without an error and without rows. */
  get isFresh(): boolean {
    return this.#isFresh
  }

  /** Whether an answer was lost. Then `release` closes the connection. */
  get isLost(): boolean {
    return this.#isLost
  }

  /**
   * With several regions, even the primary may lack a session's writes. So BEGIN, reads and writes wait for them.
   * Statements that clean up, such as ROLLBACK TO or RESET, never wait and are never refused.
   */
  waitForOtherRegions(
    { statement, standby }: Pick<Step, 'statement' | 'standby'>,
    session: Session | undefined,
    signal?: AbortSignal,
  ): Promise<void> | undefined {
    if (session === undefined || !(statement.kind === 'begin' || showsData(statement))) return undefined

    const mayWrite = statement.kind === 'begin' ? !statement.readOnly : !standby
    // A transaction holds locks. After one wait in vain it waits again only where a write would be refused.
    const hasGivenUp = mayWrite
      ? session.causal.lacksEarlier && this.#host.context.lostWrites !== 'error'
      : session.causal.lacksAbroad
    return hasGivenUp && this.isOpen ? undefined : this.#host.gate.waitForOtherRegions(session, mayWrite, signal)
  }

  /**
   * Keeps the guarantee `latest` for a statement on a replica. `undefined`: there is nothing to wait for. Resolves to
   * `false` if the transaction should move to the primary. Without `canMove`, rejects with `NotServedError` instead.
   *
   * The replica had every commit when the transaction began. But the first snapshot is taken only by the first read, and
   * with READ COMMITTED each further read takes another one. On the primary they would show later commits.
   */
  waitForLatest(
    statement: StatementFacts,
    canMove: boolean,
    signal?: AbortSignal,
    session?: Session,
  ): Promise<boolean> | undefined {
    const mustSee = this.needsLatest && takesSnapshot(statement)
    return mustSee && this.#link.statusOf(this.lease) === 'open' ? this.#catchUp(canMove, signal, session) : undefined
  }

  /** Whether this server may lack something that the session's HTTP request has seen on another one meanwhile. */
  isBehindRequest(session: Session | undefined): boolean {
    const { callers, context } = this.#host
    const bookmark = this.route?.isBoundToRequest ? requestBookmarkOf(session) : undefined
    return bookmark !== undefined && !new RequestRead(context, callers, bookmark, true).allows(this.#source)
  }

  run<R>(step: Step, send: (plan: StepPlan) => Promise<StepAnswer<R>>): Promise<StepOutcome<R>> {
    try {
      // 1. The statement's session joins the transaction.
      const sentStep = this.#begin(step)

      // 2. Send the statement.
      const { policy, mayHaveWritten } = this.#record
      const use = step.canMove ? this.#host.inFlight.enter(this.node, this.kept, true) : undefined
      const sending = send({
        asks: (sentStep.expectsEnd && this.#needsEndPosition) || needsBound(step, false),
        policy: sentStep.expectsEnd && mayHaveWritten && this.isOpen ? policy : undefined,
      })

      return this.#end(sentStep, step.isStream ? this.#noteStream(sentStep, sending) : sending, use)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Runs a statement whose rows reach the application as they come. `send` must call `onEnd` when the server has
   * ended the statement. The application may hear of the end before the position has come. Until then, its session reads
   * from the primary. Rejects with `OutcomeUnknownError`, and sends nothing, if another server has become the primary.
   */
  async stream<R>(step: Step, send: (onEnd: () => void) => Promise<StepAnswer<R>>): Promise<StepOutcome<R>> {
    const replaced = this.#replaced()
    if (replaced !== undefined) throw replaced

    const sentStep = { ...this.#begin(step), served: this.reads.count(step), isDelivered: true }
    const sending = send(() => {
      if (!this.isOpen && this.#needsEndPosition) this.#record.doubt(this.lease)
    })

    const outcome = await this.#end(sentStep, this.#noteStream(sentStep, sending))
    await this.held
    return outcome
  }

  /** Puts rows into the session cache (the user's own recent values) if the open transaction commits. */
  keepWhenCommitted(session: Session, key: string, rows: readonly Record<string, unknown>[] | undefined): void {
    this.putWhenCommitted(session, key, rows && { rows })
  }

  /** Like {@link keepWhenCommitted}, also for a value of `session.put()`. */
  putWhenCommitted(session: Session, key: string, value: KeptValue | undefined): void {
    this.#record.stage(session, key, value)
  }

  /** The open transaction of `earlier` has moved here, so `db.shareWrites()` waits for this commit. */
  continueFrom(earlier: Transaction<L, K>): void {
    this.#record.takeSharesOf(earlier.#record)
  }

  /**
   * Closes the connection if its replica stops answering before {@link keepIfSilent} or the release. It is for a wait outside
   * {@link run} after which the primary can still take over. Nothing else would end that wait.
   */
  cutIfSilent(): void {
    this.#movableUse ??= this.#host.inFlight.enter(this.node, this.kept, true)
  }

  get isCutIfSilent(): boolean {
    return this.#movableUse !== undefined
  }

  keepIfSilent(): void {
    if (this.#movableUse !== undefined) this.#host.inFlight.leave(this.#movableUse)
    this.#movableUse = undefined
  }

  release(discard = false): void {
    this.keepIfSilent()
    this.node.load.noteWorkEnded()
    this.#host.inFlight.leave(this.#use)
    this.#record.letGo()
    this.lease.release(discard || this.#isLost)
    this.route?.releaseSlot?.()
  }

  async #catchUp(canMove: boolean, signal: AbortSignal | undefined, session: Session | undefined): Promise<boolean> {
    if (this.#hasSnapshot) this.keepsSnapshot ??= await this.#link.keepsSnapshot?.(this.lease)
    if (this.#hasSnapshot && this.keepsSnapshot) return true

    const { callers, context } = this.#host
    const startedAt = context.clock.now()
    const allowance =
      this.route?.outcome.guarantee === 'latest' ? context.router.waits.allowanceOf(session?.family.requester) : undefined
    // A transaction that can move does not wait once it holds locks: the replay may be waiting for them.
    const movableWaitMs = this.#holdsLocks ? 0 : (allowance?.leftMs(startedAt) ?? LATEST_WAIT_MS)
    const budgetMs = canMove ? movableWaitMs : PINNED_WAIT_MS

    // Meanwhile the caller may have read on another connection.
    const hasSeenMore = this.bookmark !== undefined && !callers.allows(callers.beginRead(this.bookmark, true), this.#source)
    const isRecentEnough = this.route?.outcome.guarantee === 'commit-wait' && !hasSeenMore
    const { node, lease } = this
    const hasLatest = await this.#host.positions.reachesLatest({
      node,
      lease,
      budgetMs,
      allowance,
      signal,
      isRecentEnough,
      isPinned: !canMove,
    })
    if (hasLatest || canMove) return hasLatest

    const why = `${this.node.id} runs this read-only transaction, and is not known to have that commit`
    throw new NotServedError('the latest commit', [why], context.clock.now() - startedAt)
  }

  #replaced(): OutcomeUnknownError | undefined {
    const { node, successor } = this.#use
    return successor === undefined ? undefined : new OutcomeUnknownError(node.id, successor)
  }

  get #needsEndPosition(): boolean {
    return this.onPrimary && this.#record.needsPosition
  }

  #begin(step: Step): SentStep {
    const { statement, session } = step
    const { isOpen } = this
    const { clock, cluster } = this.#host.context

    this.#isFresh &&= statement.kind === (isOpen ? 'session' : 'begin')
    this.#record.add(step)
    this.#hasSnapshot ||= takesSnapshot(statement)
    this.#holdsLocks ||= takesSnapshot(statement) && statement.onlySetsLocally !== true

    const isOpenOnPrimary = this.onPrimary && (isOpen || statement.transactionAfter === 'open')
    // A plain transaction on a replica may move, and then commit a token that was taken here.
    const beginsOnReplica = !this.onPrimary && !isOpen && statement.kind === 'begin'
    if (isOpenOnPrimary || beginsOnReplica) this.#record.holdOpen(statement)

    if (session !== undefined && showsData(statement)) {
      // The age of a transaction's snapshot is not known.
      session.served.readFrom(undefined)
      if (this.onPrimary && session.causal.lacksAbroad && statement.kind !== 'read') noteLackingRead(session, this.node, cluster)
    }

    const expectsEnd = isOpen ? statement.transactionAfter === 'closed' : statement.transactionAfter !== 'open'
    const bookmark = session?.bookmark ?? this.bookmark
    return { step, expectsEnd, sentAt: step.sentAt ?? clock.now(), bookmark, seen: bookmark?.seen }
  }

  /** The answer of a replaced primary does not count. The rows of a write that does count are staged for the session cache. */
  #accept<R>({ cache, session, standby }: Step, answer: StepAnswer<R>): StepAnswer<R> {
    const replaced = this.#replaced()
    if (replaced !== undefined) return { error: replaced, isLost: true, position: () => undefined }

    if (cache !== undefined && session !== undefined && !standby && answer.error === undefined) {
      this.keepWhenCommitted(session, cache, answer.rows)
    }
    return answer
  }

  /** Steps 3 to 5: records which position the statement has committed, and how new the data is that it has shown. */
  async #end<R>(sentStep: SentStep, sending: Promise<StepAnswer<R>>, use?: Use<L>): Promise<StepOutcome<R>> {
    const { step, sentAt, isDelivered = false } = sentStep
    const sent = await sending
    const durationMs = isDelivered || step.isStream ? 0 : this.#host.context.clock.now() - sentAt
    if (use !== undefined) this.#host.inFlight.leave(use)

    const answer = isDelivered ? sent : this.#accept(step, sent)
    const hasRows = isDelivered || (answer.rows?.length ?? 0) > 0
    const { result, error } = answer
    const record = this.#record
    if (answer.isLost) this.#isLost = true
    if (error !== undefined || hasRows) this.#isFresh = false
    if (error === undefined) this.#host.failover.noteSignOfLife(this.node)

    // 3. Decide whether the transaction has ended, and take the position.
    const effect = this.#verdictOf(sentStep, answer, hasRows)
    const { isOpen, isUndone, recordsEnd, boundsRead } = effect
    const need = boundsRead || isUndone ? 'shown' : 'commit'
    const position = recordsEnd || boundsRead ? await answer.position(need) : undefined
    const endPosition = recordsEnd ? position : undefined

    // Commit wait starts now, so that it runs while the token store writes.
    if (recordsEnd || showsData(step.statement) || hasRows) this.#noteSeen(sentStep, endPosition)
    const held = this.#startCommitWait(step, effect, endPosition)

    // 4. Give the position to the sessions. A ROLLBACK TO may have undone the statement of a staged value, so it drops them all.
    record.noteAnswer(step, effect)
    const putStaged = isUndone || !isOpen ? record.takeStaged() : undefined
    const authors = isUndone || isOpen ? undefined : record.sessions
    const writers = authors && !record.getsPolicy ? [] : authors
    const { policy } = record
    const sharing = record.share(isOpen, mayHavePublished(step.statement, effect, answer))
    if (recordsEnd) await this.#enter(position, sentAt, !isUndone)
    else if (authors !== undefined && record.mayHaveWritten) this.node.load.noteCommit(this.#host.context.clock.now())
    putStaged?.(isUndone ? undefined : endPosition)
    if (!isOpen) record.puts?.close(endPosition)

    if (isOpen) this.#noteUnknownPositions(step, answer, isUndone)
    if (boundsRead) this.#boundRead(step, position)
    const served = this.#countRead(sentStep, answer)
    if (!isOpen) this.#clear()

    // 5. An error is held here. After a success the caller waits, and can release the connection first.
    if (sharing !== undefined && !answer.isLost) await sharing
    if (held !== undefined && error !== undefined) await held
    const acknowledge = this.#acknowledgerOf(effect, writers, position, policy, held)
    return { result, error, isOpen, served, authors, acknowledge, durationMs }
  }

  #verdictOf({ step, expectsEnd }: SentStep, answer: StepAnswer<unknown>, hasRows: boolean): StepEffect {
    const { error, isLost = false } = answer
    // Without an answer, only the text shows whether a transaction is open. A lost COMMIT may have succeeded.
    const isOpen = isLost ? !expectsEnd : this.isOpen
    const isLostRollback = isLost && step.statement.kind === 'end' && !step.statement.commits

    return {
      isOpen,
      isUndone: error !== undefined || answer.isRolledBack === true,
      recordsEnd: !isOpen && !isLostRollback && this.#needsEndPosition,
      boundsRead: error === undefined && needsBound(step, hasRows),
    }
  }

  /** Records what a statement has committed or revealed although a transaction is still open, so that no position is known. */
  #noteUnknownPositions({ statement, session }: Step, answer: StepAnswer<unknown>, isUndone: boolean): void {
    if (!this.#record.mayHaveWritten) return

    // COMMIT AND CHAIN has committed and begun the next transaction. A position query would take that one's snapshot.
    if (mayHaveCommitted(statement, isUndone)) this.#record.doubt(this.lease)

    // An error reveals rows, too: a duplicate key, for example. The caller may look for them before it rolls back.
    // Unlike `Sent.isRefused`, this flag is set for every error that the server itself has sent.
    if (!answer.isLost && answer.isRefused && this.onPrimary) session?.causal.sawUnbounded(undefined)
  }

  /** Keeps the session's later reads from returning older data than this statement has. */
  #boundRead({ session }: Step, position: Position | undefined): void {
    if (session === undefined) return

    if (position === undefined) session.causal.sawUnbounded(this.node.position.timeline)
    else session.causal.saw(position)
  }

  /** Counts a successful read, unless it is a stream and was counted when it began. */
  #countRead({ step, served }: SentStep, { error }: StepAnswer<unknown>): Outcome | undefined {
    return served ?? (error === undefined ? this.reads.count(step) : undefined)
  }

  /** Only a commit waits for the write policy. Any other statement waits at most for commit wait (`held`). */
  #acknowledgerOf(
    { recordsEnd }: StepEffect,
    authors: readonly Session[] | undefined,
    position: Position | undefined,
    policy: WritePolicy | undefined,
    held: Promise<LastWrite> | undefined,
  ): StepOutcome<unknown>['acknowledge'] {
    if (recordsEnd && authors !== undefined)
      return signal => this.#host.commits.acknowledged(authors, position, policy, signal, held)
    if (held === undefined) return undefined

    return async () => {
      await held
    }
  }

  /** The bookmark of the statement's HTTP request or read pool, if Tidemark has chosen this server. */
  #requestBookmarkOf(step: Step): Bookmark | undefined {
    const { session, side, share, showsReplicatedRows, guarantee = session?.guarantee ?? 'eventual' } = step
    const facts = { side, share, showsReplicatedRows, guarantee, scopes: this.route?.scopes, reason: this.reads.reasonOf(step) }
    return orderBookmarkOf(session, facts, this.#host.callers)
  }

  #noteStream<R>({ step, bookmark }: SentStep, answer: Promise<R>): Promise<R> {
    const { callers } = this.#host
    const noted = callers.stream(this.#requestBookmarkOf(step), requestSourceOf(this.#source), answer)
    return callers.stream(bookmark, this.#source, noted)
  }

  #noteSeen({ step, bookmark, seen }: SentStep, commit: Position | undefined): void {
    const ofRequest = step.statement.kind === 'end' ? undefined : this.#requestBookmarkOf(step)
    if (ofRequest !== undefined) this.#host.callers.saw(ofRequest, requestSourceOf(this.#source))

    if (bookmark === undefined) return
    // A read-only transaction did not need the primary, even if the ladder has sent it there.
    if (this.bookmark !== undefined && commit === undefined) this.#host.callers.saw(bookmark, this.#source)
    else this.#host.callers.sawPrimary(bookmark, this.#source, commit, seen)
  }

  #clear(): void {
    this.#record.clear()
    this.reads.clear()
    this.#hasSnapshot = false
    this.#holdsLocks = false
    this.keepsSnapshot = undefined
  }

  /** Returns a promise if commit wait holds the statement's answer. */
  #startCommitWait(step: Step, effect: StepEffect, position: Position | undefined): Promise<LastWrite> | undefined {
    const record = this.#record
    const mustWait = this.onPrimary && record.mustWait
    if (!mustWait) return undefined

    // An open transaction has locks. So commit wait holds a statement there only if it may have committed.
    const mayCommit = step.mayCommit ?? mayHaveCommitted(step.statement, false)
    if (effect.isOpen && !mayCommit) return undefined

    const authors = effect.recordsEnd ? record.sessions : []
    const held = this.#host.commitWait?.hold(position, authors)
    this.held = held
    void held?.then(() => {
      if (this.held === held) this.held = undefined
    })
    return held
  }

  /** Gives the position of the commit to every session that took part in the transaction. */
  #enter(position: Position | undefined, sentAt: number, acknowledged: boolean): Promise<unknown> | undefined {
    const { sessions, scopes } = this.#record
    const commit = { node: this.node, sentAt, timeline: this.lease.writes, acknowledged }
    if (sessions.length <= 1) return this.#host.commits.entered(sessions[0], position, scopes, commit)
    return Promise.all(sessions.map(session => this.#host.commits.entered(session, position, scopes, commit)))
  }
}

/**
 * Whether to ask how new the data is that this statement has shown. Only sessions with monotonic reads need to know.
 * Behind SHOW or LOCK, the position query would take the snapshot that the statement has not taken.
 */
function needsBound({ statement, session }: Step, hasRows: boolean): boolean {
  if (session?.guarantee !== 'monotonic-reads') return false
  return statement.kind === 'session' ? hasRows : showsData(statement) && statement.takesSnapshot !== false
}

/** Whether a statement that leaves a transaction open may have committed an earlier one, as COMMIT AND CHAIN does. */
function mayHaveCommitted({ kind, commits, transactionAfter, mayCommit }: StatementFacts, isUndone: boolean): boolean {
  return mayCommit || (!isUndone && transactionAfter === 'open' && kind !== 'begin' && (kind !== 'end' || commits))
}

/** Whether others may see the transaction's writes after this statement. A text with several statements may fail after its COMMIT. */
function mayHavePublished(statement: StatementFacts, { isOpen, isUndone }: StepEffect, { isLost }: StepAnswer<unknown>): boolean {
  if (mayHaveCommitted(statement, isUndone)) return true
  if (isOpen || !isUndone) return !isOpen
  return statement.kind === 'end' ? isLost === true && statement.commits : statement.kind === 'unknown'
}

function showsData({ kind }: StatementFacts): boolean {
  return kind === 'read' || kind === 'write' || kind === 'unknown'
}
