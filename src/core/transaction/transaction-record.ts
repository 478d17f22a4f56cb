/**
 * Notes what the statements of one transaction have done, and for which sessions. One commit covers all these
 * statements. So the position of the commit belongs to every session that took part.
 */

import { keepWritten } from '../../modes/caches/own-values.ts'
import type { KeptValue, KeptWrite } from '../../modes/caches/session-cache.ts'
import { waitsWith } from '../../modes/commit-wait/commit-wait.ts'
import { moveKeys, type OpenTransaction } from '../../modes/sessions/fences/pending-shares.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { EngineNode, Lease } from '../execution/engine.ts'
import { type ExecutionContext, policyOf } from '../execution/execution-context.ts'
import { Position } from '../position/position.ts'
import type { ScopeId } from '../position/scope-id.ts'
import type { WritePolicy } from '../routing/write-policy.ts'
import { type Consequences, OF_READ, OF_WRITE } from '../write/consequences.ts'
import { PendingPuts } from './pending-puts.ts'
import type { StatementFacts, Step } from './transaction-steps.ts'

const NO_SESSIONS: readonly Session[] = []

export class TransactionRecord<L extends Lease> {
  /** In the order in which they have joined. The array is replaced rather than changed, so a caller may keep it. */
  sessions = NO_SESSIONS
  mayHaveWritten = false
  /** Whether `Consequences.getsPolicy` holds for any statement so far. */
  getsPolicy = false
  /**
   * The write policy of the last statement that may have written, even if an earlier one was stricter. It delays the answer to
   * the COMMIT until enough nodes have applied the commit.
   */
  policy: WritePolicy | undefined
  /** Whether commit wait holds the answer to the statement that ends the transaction. */
  mustWait = false
  /** `undefined` until a session has an open transaction here, so a single statement needs none. */
  puts: PendingPuts | undefined
  readonly #context: ExecutionContext<L, EngineNode<L>>
  /** Set while `db.shareWrites()` can wait for this transaction. */
  #shares: OpenTransaction | undefined
  #scopes: Set<ScopeId> | undefined
  #hasUnscopedWrite = false
  /** How many of the first {@link sessions} count this transaction as open. */
  #openCount = 0
  #isReadOnly = false
  /** Rows for the session cache (the user's own recent values). They enter it if the transaction commits. */
  #staged: { readonly write: KeptWrite; readonly value: KeptValue | undefined }[] | undefined

  constructor(context: ExecutionContext<L, EngineNode<L>>) {
    this.#context = context
  }

  /** The scopes that the transaction may have written. `undefined`: possibly everything. */
  get scopes(): ScopeId[] | undefined {
    return this.#hasUnscopedWrite ? undefined : [...(this.#scopes ?? [])]
  }

  /** To be called before a statement is sent. */
  add(step: Step): void {
    const { session, scopes, writePolicy = session?.writePolicy, consequences = declaredBy(step) } = step
    if (session !== undefined && !this.sessions.includes(session)) this.sessions = this.sessions.concat([session])

    if (!consequences.recordsPosition) return
    this.mayHaveWritten = true
    if (consequences.getsPolicy) {
      this.getsPolicy = true
      this.policy = policyOf(writePolicy, this.#context)
    }

    const wantsCommitWait = waitsWith(writePolicy) && consequences.isHeld
    if (wantsCommitWait) this.#context.onUnheldWrite?.()
    this.mustWait ||= wantsCommitWait && this.#context.commitWaitMs !== undefined

    if (scopes === undefined) {
      this.#hasUnscopedWrite = true
    } else {
      this.#scopes ??= new Set()
      for (const scope of scopes) this.#scopes.add(scope)
    }
  }

  /**
   * To be called after {@link add}, for a statement of a transaction that may commit on the primary. Until it ends, the
   * tokens of its sessions say that they have a write of unknown position. Such a token may be committed with the
   * transaction, in a queue's table for example. It may also be taken before the transaction's first write.
   */
  holdOpen({ kind, readOnly }: StatementFacts): void {
    if (kind === 'begin') this.#isReadOnly = readOnly
    if (this.#isReadOnly && !this.mayHaveWritten) return

    while (this.#openCount < this.sessions.length) this.sessions[this.#openCount++]!.causal.openTransaction()
  }

  /**
   * Whether the position at the transaction's end matters to a session or to a write policy. It does after a ROLLBACK,
   * too. The writes have met other users' rows, and the caller may have given up because of these rows.
   */
  get needsPosition(): boolean {
    return this.mayHaveWritten && (this.sessions.length > 0 || this.policy !== undefined || this.mustWait)
  }

  /** Tells the sessions that a COMMIT may have happened at an unknown position. So their next read goes to the primary. */
  doubt({ writes }: Lease): void {
    for (const session of this.sessions) session.causal.doubt(writes)
  }

  /** Tells {@link puts} what a statement has done. Only an explicit COMMIT proves that their transaction has committed. */
  noteAnswer(step: Step, { isOpen, isUndone }: { readonly isOpen: boolean; readonly isUndone: boolean }): void {
    const { statement, session, consequences = declaredBy(step) } = step
    const mayCommitWrites = isOpen && (this.mayHaveWritten || this.#openCount > 0)
    if (mayCommitWrites && session !== undefined) {
      this.puts ??= new PendingPuts(this.#context)
      this.puts.openFor(session)
    }
    if (this.puts === undefined) return

    if (consequences.getsPolicy) this.puts.note('wrote')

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
    else if (this.mayHaveWritten || !this.#isReadOnly) this.#shares ??= pendingShares?.open(this)
    return sharing
  }

  /** The transaction of `earlier` continues here, on another connection. */
  takeSharesOf(earlier: TransactionRecord<L>): void {
    if (earlier.#shares !== undefined && this.#shares !== undefined) moveKeys(earlier.#shares, this.#shares)
    earlier.#closeShares()
  }

  #closeShares(): void {
    if (this.#shares !== undefined) this.#context.pendingShares?.close(this.#shares)
    this.#shares = undefined
  }

  /** Keeps rows until the transaction ends. */
  stage(session: Session, key: string, value: KeptValue | undefined): void {
    this.#staged ??= []
    // The statement has run already. So the primary's present position does not tell which writes it has seen.
    this.#staged.push({ write: this.#context.caches.begin(session.author, key, Position.zero), value })
  }

  /**
   * Takes out the rows that `stage` has kept. The function that it returns puts them into the session cache with the
   * position of the commit. Without a position, that function removes the cache's present values for the same keys.
   * `undefined`: there are no such rows.
   */
  takeStaged(): ((position: Position | undefined) => void) | undefined {
    if (this.#staged === undefined) return undefined

    const context = this.#context
    // Check for other writes of this user first: once recorded, this commit would count as one of them.
    const staged = this.#staged.map(({ write, value }) => ({ write, value: context.caches.isAlone(write) ? value : undefined }))
    this.#staged = undefined

    return position => {
      for (const { write, value } of staged) keepWritten(write, value, position, context)
    }
  }

  /** Lets the sessions know that the transaction is not open any more. */
  letGo(): void {
    while (this.#openCount > 0) this.sessions[--this.#openCount]!.causal.closeTransaction()
    this.puts?.close()
    this.#closeShares()
    this.#isReadOnly = false
  }

  /** Empties the record when no transaction is open any more. The next statement begins a new record. */
  clear(): void {
    this.letGo()
    this.sessions = NO_SESSIONS
    this.#scopes = undefined
    this.#hasUnscopedWrite = false
    this.policy = undefined
    this.mayHaveWritten = false
    this.getsPolicy = false
    this.mustWait = false
  }
}

function declaredBy({ statement: { kind }, standby, onlySets }: Step): Consequences {
  if (standby || kind === 'begin' || kind === 'end') return OF_READ
  return onlySets ? { ...OF_WRITE, isHeld: false } : OF_WRITE
}
