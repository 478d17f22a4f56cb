/** The options of a single statement. */
import type { Ladder } from '../../core/routing/ladder.js'
import type { WritePolicy } from '../../core/routing/write-policy.js'
import type { Bookmark } from '../../core/session/bookmark.js'

/** Options for one statement. */
export interface QueryOptions {
  /**
   * Where the statement runs, overriding any hint in the SQL. `primary` sends it to the primary, and `replica` treats it as
   * a read that the ladder routes. Default: Tidemark decides by parsing the SQL.
   */
  readonly on?: 'primary' | 'replica' | undefined
  /** What the read must see. Only `db.withOptions()` accepts a value other than `latest`. Default: the session's guarantee. */
  readonly guarantee?: 'latest' | 'read-your-writes' | 'eventual' | undefined
  /** The routing strategy for this read or read-only transaction. Default: the session's. */
  readonly ladder?: Ladder | undefined
  /** Aborting the signal stops any wait, and cancels the statement on the server if it is running. */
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
   * A key in the session cache, which keeps a user's own rows in memory. A write stores the rows that it returns under this
   * key, and a ladder with `sessionCache()` serves them to reads with the same key until a replica has the write. Requires a
   * session.
   */
  readonly cache?: string | undefined
  /** When this write is acknowledged. `COMMITTED` also skips commit wait. Default: the session's `writePolicy`. */
  readonly writePolicy?: WritePolicy | undefined
}

/** Ends a statement's waits, and leaves a running one alone. A symbol, since another region checks the names of the options. */
export const WAIT_SIGNAL = Symbol('ends the waits')

/** The options of a checked-out client's statement: see `RouteOptions.bookmark`. */
export type CallersOptions = QueryOptions & { readonly bookmark?: Bookmark | undefined; readonly [WAIT_SIGNAL]?: AbortSignal }
