/** What an application sees of a session on any SQL engine. `session.ts` implements it. */

import type { Session } from '../../../modes/sessions/session/public-session.ts'
import type { TransactionOptions } from '../options/session-options.ts'

/** A value in the session cache: the row, entity or list that a read with its key would return. */
export type CachedValue = object

/** Each engine adds `query`, with its driver's types. */
export interface SqlSession<T extends { readonly pool: unknown; readonly transaction: unknown }> extends Session {
  /** A drop-in pool whose statements always belong to this session, regardless of the async context. */
  readonly pool: T['pool']

  /**
   * Stores a copy of a value that this user has just written, for {@link cached}. A ladder with `sessionCache()` also serves
   * it to reads with `{ cache: key }`. Other users cannot read it, and the cache's size is limited.
   *
   * The value is kept only if it comes from the session's first commit, and no other session of the user has written in this
   * process since this one was opened. Put several writes into one transaction.
   *
   * Inside a transaction, the value is kept only if the transaction commits. In an ORM's transaction, call this after the last
   * write. Nothing is kept while the session has several transactions open, or after `NotAppliedError`. After a rolled-back
   * write, the session keeps only values that are put inside {@link transaction}.
   */
  put(key: string, value: CachedValue): void

  /**
   * Returns a copy of the value that this user has {@link put} under `key`, for as long as the rules of `sessionCache()` allow
   * it. Otherwise it runs `load` in this session, and does not store the result. It works with any ladder.
   *
   * ```ts
   * const photos = await session.cached('photos', async () => (await db.pool.query('SELECT * FROM photos')).rows)
   * ```
   *
   * The copy is deep, and instances keep their class. A value with private fields, a connection or over 10 000 objects cannot be
   * copied, so Tidemark logs a warning and calls `load`. It also calls `load` in a transaction, in a request that may write,
   * and with `latest`, `eventual` or commit wait. Rejects with `ConfigurationError` for invalid arguments.
   */
  cached<V>(key: string, load: () => V | PromiseLike<V>): Promise<V>

  /**
   * Runs `work` in a transaction, which commits if `work` resolves and rolls back if it rejects. `work` is never retried.
   *
   * If the response to COMMIT is lost, this rejects with the driver's error although the transaction may have committed. The
   * session's next read then goes to the primary.
   */
  transaction<R>(work: (transaction: T['transaction']) => Promise<R>, options?: TransactionOptions): Promise<R>

  /**
   * Runs `work` with this as the current session. All statements that it sends through `db.pool`, directly or in functions
   * that it awaits, belong to this session.
   *
   * If `work` returns an ORM's lazy query without awaiting it, `run` starts the query and returns its promise.
   *
   * With a token store, the promise settles only when the store has the writes of merged tokens and called services.
   */
  run<R>(work: () => R): R

  /**
   * Opens a new session that also sees everything this one has written. Use it for parallel work, and `merge` it back
   * afterwards.
   */
  fork(): this
}
