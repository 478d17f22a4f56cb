/** The options of a single statement. */
import type { LoggedStatement } from '../../../core/events/statement-log.ts'
import type { Share } from '../../../core/fairness/pool-shares.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import type { Bookmark } from '../../../modes/bookmarks/bookmark.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'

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

/** `db.primary.pool` or `db.replica.pool`, or a pool that an adapter has made like one of them. */
export type PoolSide = 'primary' | 'replica'

/** The application's options, and everything that Tidemark adds on the statement's way to a server. */
export interface StatementOptions extends QueryOptions {
  /** Set if one of the two pools has sent the statement. */
  readonly side?: PoolSide | undefined
  /** The share of the client or pool that has sent the statement, if it has one (`core/fairness/pool-shares.ts`). */
  readonly share?: Share | undefined
  /** The statement's entry in the log of `NODE_DEBUG`, once it has begun. `null` keeps the statement out of that log. */
  readonly logEntry?: LoggedStatement | null | undefined
  /** Ends the statement's waits, but not a running statement. */
  readonly waitSignal?: AbortSignal | undefined
  /** See `OrderOptions.lagCheckOf`. */
  readonly lagCheckOf?: Session | undefined
  /** For a checked-out client: see `OrderOptions.bookmark`. */
  readonly bookmark?: Bookmark | undefined
}

export const NO_OPTIONS: StatementOptions = Object.freeze({})
