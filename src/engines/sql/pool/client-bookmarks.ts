/** Keeps the reads of a checked-out client from going backwards, in the modes that promise that. */

import { Bookmark } from '../../../modes/bookmarks/bookmark.ts'
import { orderBookmarkOf } from '../../../modes/order/request-order.ts'
import type { Scope } from '../../../modes/scope.ts'
import type { StatementOptions } from '../options/query-options.ts'
import type { SqlTypes } from '../statement/sql-types.ts'
import type { SqlCheckoutOptions } from './checkout-options.ts'
import { type SqlHeldConnection, sessionOf } from './held-connection.ts'

export class ClientBookmarks<T extends SqlTypes> {
  readonly #client: SqlCheckoutOptions<T>
  /** What the client has seen with commit wait. After a statement of a session, it is that session's. */
  #bookmark: Bookmark | undefined
  /** For a client of the read pool: where its last statement was noted. */
  #ofReadPool: Bookmark | undefined

  constructor(client: SqlCheckoutOptions<T>) {
    this.#client = client
  }

  /** Adds the bookmark to a statement that may run on a replica, and to the `connection` that the client has there. */
  addTo<O extends StatementOptions>(scope: Scope, options: O, connection: SqlHeldConnection<T> | undefined): O {
    const session = sessionOf(scope)
    if (options.side === 'replica') this.#keepOrderOfReadPool(scope)

    const hasCommitWait = (session?.guarantee ?? scope) === 'commit-wait'
    const isJobWithCommitWait = scope === 'latest' && this.#client.statements.executor.commitWait !== undefined
    if (!(hasCommitWait || isJobWithCommitWait) || connection?.onPrimary) return options

    const bookmark = session?.bookmark ?? this.#bookmark ?? new Bookmark()
    if (this.#bookmark !== undefined) bookmark.include(this.#bookmark)
    this.#bookmark = bookmark
    connection?.setBookmark(bookmark)
    return { ...options, bookmark }
  }

  /** A client that outlives a request, or passes from one session to another, takes along what it has seen. */
  #keepOrderOfReadPool(scope: Scope): void {
    const guarantee = typeof scope === 'object' ? undefined : scope
    const facts = { side: 'replica', share: this.#client.share, guarantee } as const
    const bookmark = orderBookmarkOf(sessionOf(scope), facts, this.#client.statements.executor.callers)
    if (bookmark === undefined || bookmark === this.#ofReadPool) return

    if (this.#ofReadPool !== undefined) bookmark.include(this.#ofReadPool)
    this.#ofReadPool = bookmark
  }
}
