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
 * - After a rolled-back write, it is dropped. An ORM's timeout ends a transaction while its callback is still running, and that
 *   callback may outlast the session's next write, such as a retry.
 */

import { Position } from '../../core/position/position.ts'
import type { Author, KeptValue, KeptWrite } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import type { PutHolder } from '../sessions/state/put-origins.ts'
import { keepWritten, type OwnValuesContext } from './own-values.ts'

/** What a statement has done to its transaction. */
type Progress = 'wrote' | 'undone' | 'committed'

export class PendingPuts implements PutHolder {
  readonly #context: OwnValuesContext
  readonly #sessions = new Set<Session>()
  #values: { readonly write: KeptWrite; readonly value: KeptValue }[] = []
  /** What has become of the transaction's last write. `undefined`: it has none. */
  #lastChange: Progress | undefined

  constructor(context: OwnValuesContext) {
    this.#context = context
  }

  /** From now until {@link close}, the session's values may come from this transaction. */
  openFor(session: Session): void {
    if (this.#sessions.has(session)) return

    this.#sessions.add(session)
    session.putOrigins.open.add(this)
  }

  add(author: Author, key: string, value: KeptValue): void {
    const { caches } = this.#context
    if (this.#lastChange === 'wrote') this.#values.push({ write: caches.begin(author, key, Position.zero), value })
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

    for (const { write, value } of this.#values) keepWritten(write, value, position, this.#context)

    const isRolledBack = this.#lastChange === 'wrote' || this.#lastChange === 'undone'
    for (const session of this.#sessions) {
      session.putOrigins.open.delete(this)
      if (isRolledBack) session.putOrigins.noteRollback()
    }

    this.#sessions.clear()
    this.#values = []
    this.#lastChange = undefined
  }
}
