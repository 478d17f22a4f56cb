/** The options of a single statement. */
import type { Ladder } from '../../core/routing/ladder.js'
import type { WritePolicy } from '../../core/routing/write-policy.js'
import type { Bookmark } from '../../core/session/bookmark.js'

/** Options for one statement. */
export interface QueryOptions {
  /**
   * Where the statement runs. `replica`: it counts as a read, and the ladder decides. `primary`: on the primary. This
   * option counts more than a hint in the text. Default: Tidemark decides by the text.
   */
  readonly on?: 'primary' | 'replica' | undefined
  /** `latest`: a read sees every commit that was acknowledged before it began. Default: the session's guarantee. */
  readonly guarantee?: 'latest' | undefined
  /** The ladder for the read or the read-only transaction, in place of the session's. */
  readonly ladder?: Ladder | undefined
  /** Stops waiting when it aborts, and asks the server to cancel a running statement. */
  readonly signal?: AbortSignal | undefined
  /**
   * A name for the data that the statement touches, such as `profile:42`. The statement must touch nothing else.
   *
   * - After a write, only reads with the same scope, and reads without a scope, need a server with that write.
   * - A read needs only the writes with the same scope, and the writes without a scope.
   *
   * Default: the statement may touch everything; with `scopes: 'tables'` on PostgreSQL, only its tables.
   */
  readonly scope?: string | readonly string[] | undefined
  /**
   * A key in the session cache, which keeps a user's own rows in memory. A write keeps the rows that it returns under
   * this key. A read with the same key may get them from the ladder's `sessionCache()` until a replica has applied
   * the write. For sessions only.
   */
  readonly cache?: string | undefined
  /** The write policy for this write, in place of the database's. `COMMITTED` also skips commit wait. */
  readonly writePolicy?: WritePolicy | undefined
}

/** Ends a statement's waits, and leaves a running one alone. A symbol, since another region checks the names of the options. */
export const WAIT_SIGNAL = Symbol('ends the waits')

/** The options of a checked-out client's statement: see `RouteOptions.bookmark`. */
export type CallersOptions = QueryOptions & { readonly bookmark?: Bookmark | undefined; readonly [WAIT_SIGNAL]?: AbortSignal }
