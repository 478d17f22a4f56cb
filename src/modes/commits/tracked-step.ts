/**
 * Follows one statement on a kept connection for sessions, commit wait or a write policy. `commit.ts` has the steps of the
 * commit. This file decides which statement takes them, and what the sessions learn while the transaction is open.
 *
 * **The problem.** A transaction's writes have no position until it commits, and its statements may belong to several sessions.
 *
 * **Example.** Ann sends BEGIN, INSERT and COMMIT. A position from after the INSERT would lie before the commit record, so a
 * replica could reach it and not show the row. So her session is given the position from after the COMMIT.
 *
 * 1. Before a statement, its session joins the transaction. On the primary, the session's tokens say from now on that
 *    a write may be in flight.
 * 2. If no transaction is open after the answer, the position is taken on the same connection, and the `Commit` ends.
 * 3. Otherwise there is no position to take, even if the statement has committed, as COMMIT AND CHAIN does.
 */

import type { Outcome } from '../../core/events/outcome.ts'
import type { Position } from '../../core/position/position.ts'
import { OF_READ, OF_WRITE } from '../../core/seam/consequences.ts'
import type { StatementFacts, StepAnswer, StepOutcome, StepPlan } from '../../core/transaction/transaction-steps.ts'
import type { SentStep, StepEffect, StepTracker } from '../../core/transaction/transaction-tracker.ts'
import type { Bookmark, Seen } from '../bookmarks/bookmark.ts'
import { orderBookmarkOf, requestSourceOf } from '../order/request-order.ts'
import { noteLackingRead } from '../sessions/session-read-on-primary.ts'
import { countSessionRead } from './count-session-read.ts'
import type { KeptConnection } from './kept-connection.ts'
import { type SessionStep, showsData } from './session-step.ts'

type Acknowledge = StepOutcome<unknown>['acknowledge']

export class TrackedStep implements StepTracker {
  readonly plan: StepPlan
  readonly #connection: KeptConnection
  readonly #sent: SentStep
  readonly #step: SessionStep
  /** The caller's bookmark, and what the caller had seen when the statement was sent. */
  readonly #bookmark: Bookmark | undefined
  readonly #seen: Seen | undefined

  constructor(connection: KeptConnection, sent: SentStep) {
    const { transaction, commit } = connection
    const step: SessionStep = sent.step
    this.#connection = connection
    this.#sent = sent
    this.#step = step

    this.#join()
    this.#bookmark = step.session?.bookmark ?? connection.bookmark
    // A pipelined write got its position before its turn, and its caller may have seen newer data in between.
    this.#seen = step.sentAt === undefined ? this.#bookmark?.seen : undefined
    this.plan = {
      asks: (sent.expectsEnd && this.#needsEndPosition) || needsBound(step, false),
      policy: sent.expectsEnd && transaction.record.mayHaveWritten && transaction.isOpen ? commit.policy : undefined,
    }
  }

  follow<T>(answer: Promise<T>): Promise<T> {
    const { parts, source } = this.#connection
    const noted = parts.callers.stream(this.#requestBookmark(), requestSourceOf(source), answer)
    return parts.callers.stream(this.#bookmark, source, noted)
  }

  /** Until the position has come, the sessions read from the primary. */
  streamEnded(): void {
    const { transaction, open } = this.#connection
    if (!transaction.isOpen && this.#needsEndPosition) open.doubt(transaction.lease.writes)
  }

  async afterAnswer(answer: StepAnswer<unknown>, effect: StepEffect): Promise<Acknowledge> {
    const { transaction, commit, open } = this.#connection
    const { statement, session } = this.#step
    const { isOpen, isUndone, hasRows } = effect
    this.#stageRows(answer)

    const isLostRollback = answer.isLost && statement.kind === 'end' && !statement.commits
    const isCaptured = !isOpen && !isLostRollback && this.#needsEndPosition
    const boundsRead = answer.error === undefined && needsBound(this.#step, hasRows)
    const position = isCaptured || boundsRead ? await answer.position(boundsRead || isUndone ? 'shown' : 'commit') : undefined
    const endPosition = isCaptured ? position : undefined

    if (isCaptured || showsData(statement) || hasRows) this.#noteSeen(endPosition)
    open.noteAnswer(this.#sent, session, effect)
    const sharing = open.share(isOpen, mayHavePublished(statement, effect, answer))

    const { getsPolicy } = transaction.record
    if (!isOpen) await this.#end(isCaptured, endPosition, isUndone)
    const held = isOpen ? this.#stayOpen(answer, isUndone) : commit.held
    if (boundsRead) this.#boundRead(position)

    // An error is held here. After a success the caller waits, and can release the connection first.
    if (sharing !== undefined && !answer.isLost) await sharing
    if (held !== undefined && answer.error !== undefined) await held
    if (isCaptured && !isUndone) return signal => commit.acknowledge(position, getsPolicy, signal)
    return held && (async () => void (await held))
  }

  countRead(): Outcome | undefined {
    const { transaction, parts } = this.#connection
    const { session } = this.#step
    return session && countSessionRead(session, this.#step, transaction.reads, parts.context.cluster)
  }

  /** Step 1. */
  #join(): void {
    const { transaction, commit, open, parts } = this.#connection
    const { statement, session, writePolicy } = this.#step
    const { isOpen, onPrimary, node } = transaction
    const wantsCommitWait = commit.add(session, this.#sent.consequences, writePolicy)
    if (wantsCommitWait) parts.context.onUnheldWrite?.()
    // A setting or a savepoint counts as a write even on a replica, where nothing commits.
    commit.mustWait &&= onPrimary

    const isOpenOnPrimary = onPrimary && (isOpen || statement.transactionAfter === 'open')
    // A plain transaction on a replica may move, and then commit a token that was taken here.
    const beginsOnReplica = !onPrimary && !isOpen && statement.kind === 'begin'
    if (isOpenOnPrimary || beginsOnReplica) open.holdOpen()

    if (session === undefined || !showsData(statement)) return
    // The age of a transaction's snapshot is not known.
    session.served.readFrom(undefined)
    const lacksAbroad = onPrimary && session.causal.lacksAbroad
    if (lacksAbroad && statement.kind !== 'read') noteLackingRead(session, node, parts.context.cluster)
  }

  /**
   * Whether the position at the transaction's end matters to a session or to a wait. It does after a ROLLBACK, too. The writes
   * have met other users' rows, and the caller may have given up because of these rows.
   */
  get #needsEndPosition(): boolean {
    const { transaction, commit } = this.#connection
    const isWanted = commit.sessions.length > 0 || commit.waitsForReplicas
    return transaction.onPrimary && transaction.record.mayHaveWritten && isWanted
  }

  /** Stages the rows of a write for the session cache. A stream's rows have gone to the application instead. */
  #stageRows({ rows, error }: StepAnswer<unknown>): void {
    const { cache, session, standby } = this.#step
    const isCached = cache !== undefined && session !== undefined && !standby && !this.#sent.isDelivered
    if (isCached && error === undefined) this.#connection.putWhenCommitted(session, cache, rows && { rows })
  }

  /** Step 2. */
  async #end(isCaptured: boolean, position: Position | undefined, isUndone: boolean): Promise<void> {
    const connection = this.#connection
    const { transaction, commit, open } = connection
    const { node, lease, record } = transaction
    const { sentAt } = this.#sent
    const consequences = record.mayHaveWritten ? OF_WRITE : OF_READ

    const stored = commit.end({ node, lease, sentAt, consequences, scopes: record.scopes, isCaptured, position, isUndone })
    connection.noteHeld(commit.held)
    await stored

    open.puts?.close(position)
    connection.noteEnd()
  }

  /** Step 3. Returns a promise if commit wait holds the statement's answer. */
  #stayOpen(answer: StepAnswer<unknown>, isUndone: boolean): Promise<unknown> | undefined {
    const { commit, parts } = this.#connection

    // An open transaction has locks. So commit wait holds a statement there only if it may have committed.
    const mayCommit = this.#step.mayCommit ?? mayHaveCommitted(this.#step.statement, false)
    const held = commit.mustWait && mayCommit ? parts.commitWait?.hold() : undefined
    this.#connection.noteHeld(held)

    // A ROLLBACK TO may have undone the statement of a staged value, so it drops them all.
    if (isUndone) commit.dropStaged()
    this.#noteUnknownPositions(answer, isUndone)
    return held
  }

  /** Records what a statement has committed or revealed although a transaction is still open, so that no position is known. */
  #noteUnknownPositions(answer: StepAnswer<unknown>, isUndone: boolean): void {
    const { transaction, open } = this.#connection
    const { statement, session } = this.#step
    if (!transaction.record.mayHaveWritten) return

    // COMMIT AND CHAIN has committed and begun the next transaction. A position query would take that one's snapshot.
    if (mayHaveCommitted(statement, isUndone)) open.doubt(transaction.lease.writes)

    // An error reveals rows, too: a duplicate key, for example. The caller may look for them before it rolls back.
    // Unlike `Sent.isRefused`, this flag is set for every error that the server itself has sent.
    if (!answer.isLost && answer.isRefused && transaction.onPrimary) session?.causal.sawUnbounded(undefined)
  }

  /** Keeps the session's later reads from returning older data than this statement has. */
  #boundRead(position: Position | undefined): void {
    const { session } = this.#step
    if (session === undefined) return

    if (position === undefined) session.causal.sawUnbounded(this.#connection.transaction.node.position.timeline)
    else session.causal.saw(position)
  }

  /** The bookmark of the statement's HTTP request or read pool, if Tidemark has chosen this server. */
  #requestBookmark(): Bookmark | undefined {
    const { transaction, parts } = this.#connection
    const { session, side, share, showsReplicatedRows, guarantee = session?.guarantee ?? 'eventual' } = this.#step
    const scopes = transaction.route?.read.options.scopes
    const reason = transaction.reads.reasonOf(this.#step)
    return orderBookmarkOf(session, { side, share, showsReplicatedRows, guarantee, scopes, reason }, parts.callers)
  }

  #noteSeen(commit: Position | undefined): void {
    const { parts, source, bookmark: ofReadOnly } = this.#connection
    const ofRequest = this.#step.statement.kind === 'end' ? undefined : this.#requestBookmark()
    if (ofRequest !== undefined) parts.callers.saw(ofRequest, requestSourceOf(source))

    if (this.#bookmark === undefined) return
    // A read-only transaction did not need the primary, even if the ladder has sent it there.
    if (ofReadOnly !== undefined && commit === undefined) parts.callers.saw(this.#bookmark, source)
    else parts.callers.sawPrimary(this.#bookmark, source, commit, this.#seen)
  }
}

/**
 * Whether to ask how new the data is that this statement has shown. Only sessions with monotonic reads need to know.
 * Behind SHOW or LOCK, the position query would take the snapshot that the statement has not taken.
 */
function needsBound({ statement, session }: SessionStep, hasRows: boolean): boolean {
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
