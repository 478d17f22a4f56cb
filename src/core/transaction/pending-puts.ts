/**
 * Holds the values of `session.put()` until the session's open transaction commits.
 *
 * **The problem.** An ORM sends BEGIN and COMMIT itself, so `put()` is not told which transaction its value comes from. Caching
 * it immediately would show it to the user's other requests before the commit. Choosing the newest transaction would let one
 * transaction's commit publish a value that another rolls back.
 *
 * **The rule.** A dropped value only costs a query, so it is kept only where its origin is clear:
 *
 * - With one open transaction, it waits for that COMMIT. An error, a rollback to a savepoint or another write drops it.
 * - With several, it is dropped.
 * - With none, it is dropped if the session's last write was rolled back. An ORM's timeout ends a transaction while its
 *   callback is still running.
 * - That callback may also outlast the session's next write, such as a retry. So after a rollback, `cached()` gets no new values.
 *   Reads with `{ cache: key }` do, because existing ladders may have no other rung that can serve them.
 */
import { Position } from '../position/position.js'
import { keepWritten, type OwnValuesContext, type Rows } from '../read/own-values.js'
import type { KeptWrite } from '../routing/session-cache.js'
import type { Bookmark } from '../session/bookmark.js'
import type { LastWrite } from '../session/last-write.js'
import type { Session } from '../session/session.js'

/** What a statement has done to its transaction. */
type Progress = 'wrote' | 'undone' | 'committed'

/** The open transactions of a session and its forks, which share one bookmark. */
const openTransactions = new WeakMap<Bookmark, Set<PendingPuts>>()

/** A session's `lastWrite` at the time of its last rollback. */
const writeBeforeRollback = new WeakMap<Session, LastWrite | undefined>()

/** The transactions that a value of this session may come from. */
export function openTransactionsOf({ bookmark }: Session): readonly PendingPuts[] {
  return [...(openTransactions.get(bookmark) ?? [])]
}

export function hasRolledBack(session: Session): boolean {
  return writeBeforeRollback.has(session)
}

export function isLastWriteRolledBack(session: Session): boolean {
  return hasRolledBack(session) && writeBeforeRollback.get(session) === session.lastWrite
}

export class PendingPuts {
  readonly #context: OwnValuesContext
  readonly #sessions = new Set<Session>()
  #values: { readonly write: KeptWrite; readonly rows: Rows }[] = []
  /** What has become of the transaction's last write. `undefined`: it has none. */
  #lastChange: Progress | undefined

  constructor(context: OwnValuesContext) {
    this.#context = context
  }

  /** From now until {@link close}, the session's values may come from this transaction. */
  openFor(session: Session): void {
    if (this.#sessions.has(session)) return

    this.#sessions.add(session)
    openTransactions.set(session.bookmark, (openTransactions.get(session.bookmark) ?? new Set<PendingPuts>()).add(this))
  }

  add({ author }: Session, key: string, rows: Rows): void {
    const { caches } = this.#context
    if (this.#lastChange === 'wrote') this.#values.push({ write: caches.begin(author, key, Position.zero), rows })
  }

  /** Call this before a commit is recorded, which would count as another write of the user. */
  note(progress: Progress): void {
    const hasNoWrite = progress !== 'wrote' && this.#lastChange === undefined
    if (hasNoWrite || this.#sessions.size === 0) return

    this.#lastChange = progress
    this.#values = progress === 'committed' ? this.#values.filter(({ write }) => this.#context.caches.isAlone(write)) : []
  }

  /** The transaction has ended at `position`, or its connection is released. */
  close(position?: Position): void {
    if (this.#sessions.size === 0) return

    for (const { write, rows } of this.#values) keepWritten(write, rows, position, this.#context)

    const isRolledBack = this.#lastChange === 'wrote' || this.#lastChange === 'undone'
    for (const session of this.#sessions) {
      openTransactions.get(session.bookmark)?.delete(this)
      if (isRolledBack) writeBeforeRollback.set(session, session.lastWrite)
    }

    this.#sessions.clear()
    this.#values = []
    this.#lastChange = undefined
  }
}
