/** What an application sees of the object that `tidemark()` returns, on any SQL engine. `database.ts` implements it. */

import type { AuthorityStatus } from '../../core/cluster/authority.ts'
import type { FrequentWrite, PrimaryStatement } from '../../core/events/primary-statements.ts'
import type { Stats } from '../../core/events/stats.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { ExplainOptions } from '../../modes/sessions/explain-next-read.ts'
import type { SessionOptions, Tokens } from '../../modes/sessions/session/session.ts'
import type { Audience } from '../../modes/sessions/store/audience.ts'
import type { Explanation } from '../../modes/strategies/explain.ts'
import type { RoutingOptions } from './options/routing-options.ts'
import type { Canary, CanaryOptions } from './tables/canary.ts'

/**
 * Work that belongs to no session on purpose, so its writes are not logged. No token covers them. Its reads see every
 * commit: with sessions they go to the primary, and otherwise they have the guarantee `latest`.
 */
export interface SqlBackground<Pool> {
  /** A pool for libraries that run their own timers, such as job queues. It never has a session, even within a request. */
  readonly pool: Pool
  /**
   * Runs `work` outside of any session, even within a request, and returns its result. A statement in a transaction that a
   * session has begun still belongs to that session, so call this around the whole transaction.
   */
  run<T>(work: () => T): T
}

/** The types in which the engines differ. */
export interface PublicTypes {
  readonly pool: unknown
  readonly session: unknown
  /** What `addNode` takes. */
  readonly address: unknown
  readonly status: unknown
  /** `db.eventual`: a `pool` and a `query`, with the driver's own types. */
  readonly eventual: unknown
}

export interface SqlTidemark<T extends PublicTypes> {
  /**
   * A drop-in replacement for the driver's pool. Its statements belong to the current session, which the HTTP middleware or
   * `session.run` sets. Outside of a session they run on the primary, unless `guarantee` is `latest` or `commit-wait`.
   *
   * ```ts
   * const result = await db.pool.query('SELECT * FROM photos') // MySQL: db.pool.promise().query(…)
   * ```
   */
  readonly pool: T['pool']

  /** The option `name`. */
  readonly name: string

  /**
   * For reads that may be stale: any healthy replica serves them. A write belongs to the current session, as on {@link pool}.
   *
   * ```ts
   * const result = await db.eventual.query('SELECT count(*) FROM photos')
   * ```
   */
  readonly eventual: T['eventual']

  /**
   * For jobs, logins and other work that intentionally runs outside of a session. Pass a function to `run`, or give `pool`
   * to a library. Reads run on the primary, unless `guarantee` is `latest` or `commit-wait`.
   *
   * ```ts
   * // With MySQL, call promise() on each pool.
   * await db.background.run(() => db.pool.query('SELECT * FROM api_keys'))
   * await db.background.pool.query('DELETE FROM expired_logins')
   * ```
   */
  readonly background: SqlBackground<T['pool']>

  /**
   * Replaces the write pool of an application that already reads from replicas. Every statement runs on the primary, in the
   * current session. A write gives a token, and a plain read does not. The first `end()` of the two pools waits for that
   * pool's work, as the driver's does, and the second closes the database.
   *
   * ```ts
   * await db.primary.pool.query('DELETE FROM photos') // MySQL: db.primary.pool.promise().query(…)
   * ```
   */
  readonly primary: { readonly pool: T['pool'] }

  /**
   * Replaces the read pool of such an application. In a request of any method, it reads as a GET of that client would. With
   * sessions, a read outside a session may be stale. It never weakens `latest`, commit wait, a hint or `background.run`.
   *
   * ```ts
   * const result = await db.replica.pool.query('SELECT * FROM photos') // MySQL: db.replica.pool.promise().query(…)
   * ```
   *
   * On the primary it has read-only connections of its own, with the first replica's user and this pool's listeners. A statement
   * fails with {@link ConfigurationError} if its text writes, or if a server is given as a pool.
   */
  readonly replica: { readonly pool: T['pool'] }

  /** Resolves once every server has responded or failed. Rejects if Tidemark cannot start: see {@link Tidemark.open}. */
  readonly ready: Promise<void>

  /**
   * The current session, which `session.run` or the HTTP middleware has set. Statements of `db.pool` belong to it.
   *
   * ```ts
   * console.log(db.currentSession?.lastOutcome?.node) // the server of this request's last read
   * ```
   */
  readonly currentSession: T['session'] | undefined

  /** The name and last response of the `authority`, if one is configured. */
  readonly authority: AuthorityStatus | undefined

  /** The number of reads that are waiting for a replica to catch up. */
  readonly waiting: number

  /**
   * Opens a session from the user's token, a list of tokens, or none. An invalid token is ignored rather than causing an
   * error.
   *
   * ```ts
   * const session = db.session(token, { user: userId })
   * await session.query("INSERT INTO photos (caption) VALUES ('low tide')")
   * const nextToken = session.token() // for this user's next session
   * ```
   */
  session(tokens?: Tokens, options?: SessionOptions): T['session']

  /**
   * Runs `work` with options for the statements that it sends through `db.pool`, an ORM or the current session, and returns its
   * result. If `work` returns an ORM's lazy query, this starts the query and returns its promise.
   *
   * ```ts
   * await db.withOptions({ guarantee: 'latest' }, () => db.pool.query('SELECT * FROM photos')) // MySQL: db.pool.promise()
   * ```
   *
   * The statements stay in the current session. Outside of a session it opens one, whose reads are as fresh as before unless
   * an option says otherwise. Inner options override outer ones, and work that outlives `work` loses those that weaken it.
   *
   * Throws {@link ConfigurationError} for an invalid option. Inside an open transaction only `scope` can change: any other
   * option fails the statement or is logged, so call this around the whole transaction.
   */
  withOptions<R>(options: RoutingOptions, work: () => R): R

  /**
   * Makes other users see everything that has been committed so far, through any pool. Await it before you notify them.
   *
   * ```ts
   * await db.shareWrites({ users: [7, 8], objects: ['document:12'] })
   * ```
   *
   * The next requests of `users` see the writes, which needs a token store. So does each session that calls `includeWritesTo()`
   * with one of the `objects`. Inside a transaction of this database, it takes effect at the commit, before that resolves.
   *
   * With commit wait, it also waits for the replicas as a write does. It never fails because of the store or a server. Rejects with {@link ConfigurationError}
   * for an invalid argument, and with several writable regions.
   */
  shareWrites(audience: Audience): Promise<void>

  /**
   * Adds a server at runtime. It takes the same kinds of address as the configuration, and resolves once the server has
   * responded or failed.
   *
   * Rejects with {@link ConfigurationError}, and changes nothing, if the server is already listed, if read and write
   * quorums would no longer overlap, or if `replica.pool` is in use and the server is given as a pool.
   *
   * Add the server in every process before you add or remove another one.
   */
  addNode(address: T['address']): Promise<void>

  /**
   * Removes a server at runtime. It receives no new statements, and once those in flight have finished, its pool is closed
   * if Tidemark created it.
   *
   * Rejects with {@link ConfigurationError}, and changes nothing, if no server has this name, if it is the current primary,
   * or if a quorum could no longer be reached.
   */
  removeNode(name: string): Promise<void>

  /**
   * Chooses the primary manually, overriding Tidemark's own detection. It does not promote the server: until that server
   * accepts writes, this process has no primary. Later failovers are followed as usual.
   *
   * - **PostgreSQL:** the decision is stored on the server once it accepts writes, and all processes then follow it.
   * - **MySQL and MariaDB: only the calling process switches,** because the decision is not stored. To end a split brain
   *   for all processes, set `read_only = ON` on every other server.
   * - With the `authority` option, the decision applies only to this process, until you withdraw it.
   *
   * Pass `undefined` to withdraw a decision whose server does not accept writes yet. Throws {@link ConfigurationError} if
   * no server has this name.
   */
  usePrimary(name: string | undefined): void

  /**
   * Starts a canary that tests the guarantee in production. It periodically writes a row to its own table, and reads it back
   * through the ladder, from the primary, and from each usable replica. Each result is published as `tidemark:canary`.
   *
   * ```ts
   * db.canary({ everyMs: 30_000 })
   * ```
   *
   * The canary never causes your queries to fail. It runs until you call `stop()` or close the database. Throws
   * {@link ConfigurationError} for an invalid option.
   */
  canary(options?: CanaryOptions): Canary

  /**
   * Returns the last known state of each server, without querying any. In an idle process that state may be outdated (see
   * `ageMs`), so call `await db.wake()` first.
   *
   * ```ts
   * await db.wake()
   * console.table(db.status(), ['node', 'role', 'usable', 'problem'])
   * ```
   */
  status(): T['status'][]

  /**
   * Makes an idle process query its servers again, as the next request would. Resolves when `status()` is up to date, which
   * is immediately if requests are running. Never rejects.
   */
  wake(): Promise<void>

  /**
   * Returns this process's counters since the database was opened: see {@link Stats}. Databases with the same `name` share
   * them.
   *
   * ```ts
   * const { total, onPrimary } = db.stats().reads
   * const gain = (onPrimary['replicas-off'] ?? 0) / total // in a dry run: the replicas' future share
   * ```
   */
  stats(): Stats

  /**
   * Returns the 50 reads that have taken the most time on the primary since the database was opened, in that order. Each entry has
   * the SQL without its values, the reason why no replica served it, a count, and its share of all read time.
   * Reads of `primary.pool` are left out.
   *
   * ```ts
   * console.table(db.reasons())
   * ```
   */
  reasons(): PrimaryStatement[]

  /**
   * Returns the 50 statements that have most often given a session a new position since the database was opened, most frequent
   * first. While the replicas lag, each of those positions moves its user's reads to the primary. The list does not depend on the
   * lag, and has the SQL without its values.
   *
   * ```ts
   * console.table(db.frequentWrites())
   * ```
   *
   * A statement counts once per commit. Locks and settings that give a position count too. Writes outside a session, such as
   * those of `background`, and writes that failed or were rolled back are left out.
   */
  frequentWrites(): FrequentWrite[]

  /** Explains which server would serve a read with this token now, and why. It queries no server and has no side effects. */
  explain(token: string | undefined, options?: ExplainOptions): Explanation

  /**
   * Closes all connections and pools that Tidemark opened. New statements and checkouts are refused at once, as after the
   * driver's `end()`. Checked-out clients get five seconds to finish, and waiting reads try the rest of their ladders. Idempotent.
   *
   * ```ts
   * process.once('SIGTERM', () => server.close(() => db.close()))
   * ```
   */
  close(): Promise<void>

  [Symbol.asyncDispose](): Promise<void>
}
