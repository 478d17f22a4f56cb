/** What an application sees of a session. `session.ts` implements it. */

import type { Outcome } from '../../../core/events/outcome.ts'
import type { Guarantee } from '../../../core/position/guarantee.ts'
import type { Position } from '../../../core/position/position.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import type { WritePolicy } from '../../../core/seam/write-policy.ts'
import type { SessionOptions } from '../needs/session-options.ts'
import type { Freshness } from '../state/freshness.ts'
import type { LastWrite } from '../state/last-write.ts'
import type { UserId } from '../state/user-id.ts'
import type { ConsistencyToken } from '../token/codec.ts'
import type { History } from '../token/history.ts'

/**
 * Tracks what one user has written and read, and therefore which writes that user's next read must see. Each engine's
 * session adds the methods `query` and `transaction`.
 *
 * Concurrent work may share a session. Each read sees what the session had written when the read began.
 */
export interface Session {
  /** See {@link SessionOptions}. */
  readonly writePolicy: WritePolicy | undefined

  /** The session's last successful write. Among concurrent writes, this is the one that finished last. */
  readonly lastWrite: LastWrite | undefined

  /** The user or tenant of this session, if that is known. */
  readonly user: string | undefined

  /** See {@link SessionOptions}. */
  readonly ladder: Ladder | undefined

  /** The positions of the session's writes and reads. */
  readonly history: History

  /** The guarantee that the application requested. The middleware may strengthen it; see `lastOutcome.guarantee`. */
  readonly guarantee: Guarantee

  /** How this session's last read was served. Among concurrent reads, this is the one that finished last. */
  readonly lastOutcome: Outcome | undefined

  /**
   * The worst result among this session's reads so far, including those of merged forks. Unless it is `fresh`, the middleware
   * sends it in the header `Tidemark-Freshness`.
   */
  readonly freshness: Freshness

  /** Every read of this session has seen at least this position. `undefined`: there was no read, or that is not known. */
  readonly readAt: Position | undefined

  /** The highest replication lag among the servers that served this session's reads, in milliseconds. `Infinity` if unknown. */
  readonly readStaleMs: number

  /** The name of the session's database. */
  readonly db: string

  /** Whether the client needs a new token, because the session's positions have changed since it began. */
  readonly changed: boolean

  /** Whether {@link end} was called. */
  readonly ended: boolean

  /**
   * Sets the guarantee for subsequent reads. Use `read-your-writes` to keep a read-only POST on replicas, and `latest` to
   * protect a GET that writes. A session that outlives its request reads with `latest`, unless you call this after the
   * request has ended.
   *
   * ```ts
   * db.currentSession?.setGuarantee('latest')
   * ```
   *
   * Throws `ConfigurationError` for an unknown guarantee, and for `commit-wait` if the database's writes do not wait.
   */
  setGuarantee(guarantee: Guarantee): void

  /**
   * Sets the user of a session that began without one. Call it when you authenticate after the middleware, for example by
   * reading a login record from the database. Until then the session accepts any validly signed token, so that this read
   * sees the write that created the record.
   *
   * ```ts
   * await db.currentSession?.identify(userId)
   * ```
   *
   * Afterwards the session behaves as if it had been opened with `user`, and rejects other users' tokens. If its positions
   * have already changed, it keeps all of them, which can only make reads wait longer. For a client without a token, an earlier
   * read changes them unless it used `db.primary.pool` or `db.background`, so look up API keys there.
   *
   * With a token store, the session's earlier writes are stored for this user. The promise resolves when that is done, and
   * never rejects. The middleware holds the response until then, but a WebSocket or `exchange.respond()` relies on you to
   * await it.
   *
   * `user` is a string or an integer. `undefined`, `null` and `''` have no effect, and other values throw
   * `ConfigurationError`.
   */
  identify(user: UserId): Promise<void>

  /**
   * Makes this session's later reads also see the writes that `db.shareWrites()` has shared for `object` so far.
   *
   * ```ts
   * await db.currentSession?.includeWritesTo('document:12')
   * ```
   *
   * Without a token store, or while it fails, those reads see every commit from before this call. While the primary is down
   * they may miss the writes, and the outcome then says `eventual`. A transaction that has its snapshot keeps it. With commit
   * wait this does nothing, because `shareWrites()` has waited for the replicas. Rejects with `ConfigurationError` for an invalid name, and with several writable regions.
   */
  includeWritesTo(object: string): Promise<void>

  /**
   * The token that carries this session's positions to the user's next request or device, or to a process or job. A
   * token that is taken inside a transaction covers that transaction, for sessions that first read after its commit.
   */
  token(): ConsistencyToken

  /**
   * Adds writes and reads that were made elsewhere on behalf of this session. Pass finished forks, or tokens returned by
   * another service or a job. `undefined` and `null` are ignored.
   *
   * Tokens are accepted regardless of their user, so pass a client's tokens to `db.session(tokens)` instead. An unreadable
   * token may stand for a write, and therefore sends the session's next read to the primary.
   *
   * With a token store, the writes are stored for the session's user. The middleware holds the response until then, and
   * the promise of `run()` waits for it.
   */
  merge(...others: readonly (Session | ConsistencyToken | null | undefined)[]): this

  /**
   * Whether a known position includes everything that this session's reads must see. Waits for the token store.
   * Resolves to `false` in three cases:
   *
   * - The position of a write is not known.
   * - A write may be lost, and the user has not been told yet.
   * - Data that the session has written or read in another region have not arrived.
   */
  ready(): Promise<boolean>

  /**
   * Call this when the user logs out. The response then removes the user's tokens from the client. If the request has
   * written, the client gets a token without a user, so that its next page shows that write. The token store keeps the user's
   * position.
   */
  end(): void
}
