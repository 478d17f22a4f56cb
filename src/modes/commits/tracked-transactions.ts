/** Decides which kept connections get a tracker, and does for an engine what it asks of the modes between two statements. */

import { isTokenless } from '../../core/position/guarantee.ts'
import { opens } from '../../core/routing/fence.ts'
import type { ReadFacts } from '../../core/seam/read-needs.ts'
import type { TransactionState } from '../../core/transaction/transaction.ts'
import type { Step } from '../../core/transaction/transaction-steps.ts'
import type { SentStep, StepTracker, TransactionTracker } from '../../core/transaction/transaction-tracker.ts'
import type { Bookmark } from '../bookmarks/bookmark.ts'
import type { ReadInOrder } from '../options.ts'
import { isBoundToRequest, RequestRead, requestBookmarkOf } from '../order/request-order.ts'
import type { KeptValue } from '../session-cache/session-cache.ts'
import { fenceOf } from '../sessions/fences/fence-of.ts'
import { optInOf } from '../sessions/needs/request-needs.ts'
import type { Session } from '../sessions/session/session.ts'
import type { SessionGate } from '../sessions/session-gate.ts'
import { sessionOfMode } from '../sessions/session-of.ts'
import { type CommitParts, holdsEveryCommit } from './commit-parts.ts'
import { KeptConnection } from './kept-connection.ts'
import { type SessionStep, showsData } from './session-step.ts'
import { TrackedStep } from './tracked-step.ts'

class TrackedTransaction implements TransactionTracker {
  readonly connection: KeptConnection
  /** Whether its reads must see what their HTTP request has seen elsewhere (`order/request-order.ts`). */
  readonly isBoundToRequest: boolean

  constructor(parts: CommitParts, transaction: TransactionState) {
    const read: ReadInOrder | undefined = transaction.route?.read
    this.connection = new KeptConnection(parts, transaction)
    this.connection.bookmark = read?.options.bookmark ?? sessionOfMode(read?.mode)?.bookmark
    this.isBoundToRequest = read !== undefined && isBoundToRequest(read)
  }

  get held(): Promise<unknown> | undefined {
    return this.connection.held
  }

  hasSeenMore(): boolean {
    const { parts, bookmark, source } = this.connection
    return bookmark !== undefined && !parts.callers.allows(parts.callers.beginRead(bookmark, true), source)
  }

  beforeSend(sent: SentStep): StepTracker {
    return new TrackedStep(this.connection, sent)
  }

  release(): void {
    this.connection.open.letGo()
  }
}

export class TrackedTransactions {
  readonly #parts: CommitParts
  readonly #gate: SessionGate

  constructor(parts: CommitParts, gate: SessionGate) {
    this.#parts = parts
    this.#gate = gate
  }

  /** See `TransactionContext.track`. With a token store every transaction is tracked, because `db.shareWrites()` waits for them. */
  readonly track = (transaction: TransactionState, step?: SessionStep): TransactionTracker | undefined => {
    const read: ReadInOrder | undefined = transaction.route?.read
    const hasCaller =
      (step?.session ?? sessionOfMode(read?.mode) ?? read?.options.bookmark) !== undefined || step?.side === 'replica'
    const mayWait = step?.writePolicy !== undefined || holdsEveryCommit(this.#parts)
    const isTracked = hasCaller || mayWait || this.#parts.context.pendingShares !== undefined
    return isTracked ? new TrackedTransaction(this.#parts, transaction) : undefined
  }

  /** Sets the caller whose reads on the connection must not go backwards. `undefined`: there is none any more. */
  setBookmark(transaction: TransactionState, bookmark: Bookmark | undefined): void {
    const connection = bookmark === undefined ? trackerOf(transaction)?.connection : this.#ensureTracked(transaction)
    if (connection !== undefined) connection.bookmark = bookmark
  }

  /** Puts a value into the session cache if the open transaction commits. */
  putWhenCommitted(transaction: TransactionState, session: Session, key: string, value: KeptValue): void {
    this.#ensureTracked(transaction).putWhenCommitted(session, key, value)
  }

  /** The open transaction of `earlier` has moved to `next`, so `db.shareWrites()` waits for the commit there. */
  noteMove(earlier: TransactionState, next: TransactionState): void {
    const from = trackerOf(earlier)?.connection.open
    if (from !== undefined) trackerOf(next)?.connection.open.takeSharesOf(from)
  }

  /** The sessions that took part in the transaction that has just ended. */
  authorsOf(transaction: TransactionState): readonly Session[] {
    return trackerOf(transaction)?.connection.lastAuthors ?? []
  }

  /** Whether the replica may lack a write that the session has made since the transaction began, on another connection. */
  lacksWritesOf({ reads, node }: TransactionState, session: Session | undefined, read?: ReadFacts): boolean {
    const routed = reads.outcome?.guarantee
    if (session === undefined || routed === 'eventual') return false

    // The session may have become `latest` since the transaction began.
    if (isTokenless(session.needsOf(optInOf(read)).guarantee)) return routed !== undefined && !isTokenless(routed)
    return !opens(fenceOf(session.causal.here, 'read-your-writes', this.#parts.context.cluster), node)
  }

  /** Whether the server may lack something that the session's HTTP request has seen on another one meanwhile. */
  isBehindRequest(transaction: TransactionState, session: Session | undefined): boolean {
    const tracker = trackerOf(transaction)
    if (!tracker?.isBoundToRequest) return false

    const { context, callers } = this.#parts
    const bookmark = requestBookmarkOf(session)
    return bookmark !== undefined && !new RequestRead(context, callers, bookmark, true).allows(tracker.connection.source)
  }

  /**
   * With several regions, even the primary may lack a session's writes. So BEGIN, reads and writes wait for them.
   * Statements that clean up, such as ROLLBACK TO or RESET, never wait and are never refused.
   */
  waitForOtherRegions(
    transaction: TransactionState,
    { statement, standby }: Pick<Step, 'statement' | 'standby'>,
    session: Session | undefined,
    signal?: AbortSignal,
  ): Promise<void> | undefined {
    if (session === undefined || !(statement.kind === 'begin' || showsData(statement))) return undefined

    const mayWrite = statement.kind === 'begin' ? !statement.readOnly : !standby
    // A transaction holds locks. After one wait in vain it waits again only where a write would be refused.
    const hasGivenUp = mayWrite
      ? session.causal.lacksEarlier && this.#parts.context.lostWrites !== 'error'
      : session.causal.lacksAbroad
    return hasGivenUp && transaction.isOpen ? undefined : this.#gate.waitForOtherRegions(session, mayWrite, signal)
  }

  #ensureTracked(transaction: TransactionState): KeptConnection {
    const tracker = trackerOf(transaction) ?? new TrackedTransaction(this.#parts, transaction)
    transaction.tracker = tracker
    return tracker.connection
  }
}

function trackerOf({ tracker }: TransactionState): TrackedTransaction | undefined {
  return tracker instanceof TrackedTransaction ? tracker : undefined
}
