/** What the sessions of a transaction know of it while it is open: their tokens, `session.put()` and `db.shareWrites()`. */

import type { TransactionRecord } from '../../core/transaction/transaction-record.ts'
import type { SentStep, StepEffect } from '../../core/transaction/transaction-tracker.ts'
import { PendingPuts } from '../caches/pending-puts.ts'
import { moveKeys, type OpenTransaction } from '../sessions/fences/pending-shares.ts'
import type { Session } from '../sessions/session/session.ts'
import type { CommitParts } from './commit-parts.ts'

export class TransactionSessions {
  /** The list of `Commit`, which grows as sessions join. */
  readonly sessions: readonly Session[]
  /** `undefined` until a session has an open transaction here, so a single statement needs none. */
  puts: PendingPuts | undefined
  readonly #context: CommitParts['context']
  readonly #record: TransactionRecord
  /** Set while `db.shareWrites()` can wait for this transaction. */
  #shares: OpenTransaction | undefined
  /** How many of the first {@link sessions} count this transaction as open. */
  #openCount = 0

  constructor(context: CommitParts['context'], record: TransactionRecord, sessions: readonly Session[]) {
    this.#context = context
    this.#record = record
    this.sessions = sessions
  }

  /**
   * For a statement of a transaction that may commit on the primary. Until it ends, the tokens of its sessions say that they
   * have a write of unknown position. Such a token may be committed with the transaction, in a queue's table for example. It may
   * also be taken before the transaction's first write.
   */
  holdOpen(): void {
    if (!this.#mayWrite) return

    for (const session of this.sessions.slice(this.#openCount)) session.causal.openTransaction()
    this.#openCount = this.sessions.length
  }

  /** Tells the sessions that a COMMIT may have happened at an unknown position. So their next read goes to the primary. */
  doubt(timeline: string | undefined): void {
    for (const session of this.sessions) session.causal.doubt(timeline)
  }

  /** Tells {@link puts} what a statement has done. Only an explicit COMMIT proves that their transaction has committed. */
  noteAnswer({ step, consequences }: SentStep, session: Session | undefined, { isOpen, isUndone }: StepEffect): void {
    const mayCommitWrites = isOpen && (this.#record.mayHaveWritten || this.#openCount > 0)
    if (mayCommitWrites && session !== undefined) {
      this.puts ??= new PendingPuts(this.#context)
      this.puts.openFor(session)
    }
    if (this.puts === undefined) return

    if (consequences.getsPolicy) this.puts.note('wrote')

    const { statement } = step
    const isEnd = statement.kind === 'end'
    const isCommitted = isEnd && statement.commits && statement.prepared === undefined && !isOpen && !isUndone
    if (isUndone || isEnd || !isOpen) this.puts.note(isCommitted ? 'committed' : 'undone')
  }

  /**
   * Call it after each statement. If that `mayHaveCommitted`, this shares the writes for which `db.shareWrites()` has asked, and
   * resolves when that is done. `undefined`: there is nothing to wait for. Never rejects.
   */
  share(isOpen: boolean, mayHaveCommitted: boolean): Promise<void> | undefined {
    const { pendingShares } = this.#context
    const sharing = mayHaveCommitted && this.#shares !== undefined ? pendingShares?.committed(this.#shares) : undefined

    if (!isOpen) this.#closeShares()
    else if (this.#mayWrite) this.#shares ??= pendingShares?.open(this)
    return sharing
  }

  /** The transaction of `earlier` continues here, on another connection. */
  takeSharesOf(earlier: TransactionSessions): void {
    if (earlier.#shares !== undefined && this.#shares !== undefined) moveKeys(earlier.#shares, this.#shares)
    earlier.#closeShares()
  }

  /** Lets the sessions know that the transaction is not open any more. */
  letGo(): void {
    for (const session of this.sessions.slice(0, this.#openCount)) session.causal.closeTransaction()
    this.#openCount = 0
    this.puts?.close()
    this.#closeShares()
  }

  get #mayWrite(): boolean {
    return this.#record.mayHaveWritten || !this.#record.isReadOnly
  }

  #closeShares(): void {
    if (this.#shares !== undefined) this.#context.pendingShares?.close(this.#shares)
    this.#shares = undefined
  }
}
