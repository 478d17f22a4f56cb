import { type Source, sourceOf } from '../../core/node/source.ts'
import { Position } from '../../core/position/position.ts'
import type { TransactionState } from '../../core/transaction/transaction.ts'
import type { Bookmark } from '../bookmarks/bookmark.ts'
import type { KeptValue } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import { Commit } from './commit.ts'
import type { CommitParts } from './commit-parts.ts'
import { TransactionSessions } from './transaction-sessions.ts'

/** What the tracked statements of one kept connection share. */
export class KeptConnection {
  readonly parts: CommitParts
  readonly transaction: TransactionState
  readonly source: Source
  /** The bookmark of the caller that has begun a read-only transaction. */
  bookmark: Bookmark | undefined
  /** These two belong to the open transaction, or else to the next one. */
  commit: Commit
  open: TransactionSessions
  /** The sessions of the transaction that has ended last. */
  lastAuthors: readonly Session[] = []
  /** Set while commit wait holds the last statement's answer. */
  held: Promise<unknown> | undefined

  constructor(parts: CommitParts, transaction: TransactionState) {
    this.parts = parts
    this.transaction = transaction
    this.source = sourceOf(transaction.node, transaction.lease)
    this.commit = new Commit(parts)
    this.open = new TransactionSessions(parts.context, transaction.record, this.commit.sessions)
  }

  /** Puts a value into the session cache (the user's own recent values) if the open transaction commits. */
  putWhenCommitted(session: Session, key: string, value: KeptValue | undefined): void {
    // The statement has run already. So the primary's present position does not tell which writes it has seen.
    this.commit.stage(this.parts.context.caches.begin(session.author, key, Position.zero), value)
  }

  noteHeld(held: Promise<unknown> | undefined): void {
    if (held === undefined) return

    this.held = held
    void held.then(() => {
      if (this.held === held) this.held = undefined
    })
  }

  /** No transaction is open any more. The next statement begins a new one. */
  noteEnd(): void {
    this.open.letGo()
    this.lastAuthors = this.commit.sessions
    this.commit = new Commit(this.parts)
    this.open = new TransactionSessions(this.parts.context, this.transaction.record, this.commit.sessions)
  }
}
