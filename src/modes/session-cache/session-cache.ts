/**
 * The session cache: serves a user's own recent values from memory until a replica has them.
 *
 * **One user never gets another's values.** Entries are stored by *author*: the user's id, or, for an anonymous
 * session, an object that only this session and its forks (copies) hold.
 *
 * **Why an entry may serve a read.** Each entry has the position of the write that it shows. It serves a read
 * only if that position includes everything that the read must see. A later write by the same author may have
 * changed the value. Its position is greater, so the entry no longer serves. A write with another scope (another
 * key, object or table) cannot have changed the value. So the entry still serves after it.
 *
 * The reader's token may lack that later write, if its response was lost. So each entry also remembers the scopes of the
 * author's later writes in this process.
 */
import { LRUCache } from 'lru-cache'
import type { Cluster } from '../../core/cluster/cluster.ts'
import type { Position } from '../../core/position/position.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import { isPresent } from '../../core/routing/fence.ts'
import { defineRung, type Rung } from '../../core/routing/ladder.ts'
import { pickReplica } from '../../core/routing/pick-replica.ts'
import { MAX_ENTRIES, number } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import { type Clock, systemClock, type Timer } from '../../core/time/clock.ts'
import type { CacheEntry } from './cache-entry.ts'
import { RecentWriters } from './recent-writers.ts'

const DEFAULT_TTL_MS = 10_000

/** After later writes to more scopes, a value counts as outdated for every read. */
const MAX_LATER_SCOPES = 64

/** How often expired values are freed, while there are any values. */
const SWEEP_EVERY_MS = 2_000

export interface SessionCacheOptions {
  /**
   * How long a value may serve. After that, the next rung is tried. Values are freed after the longest `ttlMs` that the process
   * has set so far, and no sooner than the default. Milliseconds, default 10 000.
   */
  readonly ttlMs?: number
}

/**
 * Serves a user's own values to that user's sessions. `session.put` and the option `{ cache: key }` store them.
 * With an ORM, read them with `session.cached`, which needs this rung only to change `ttlMs`.
 *
 * ```ts
 * import { primary, replica, sessionCache } from 'tidemark'
 *
 * const ladder = [replica(), sessionCache(), primary()]
 * const session = db.session(token, { user: userId, guarantee: 'read-your-writes', ladder })
 * await session.query("INSERT INTO photos VALUES (1, 'low tide') RETURNING *", [], { cache: 'photo 1' })
 * await session.query('SELECT * FROM photos WHERE id = 1', [], { cache: 'photo 1' })
 *
 * // Or give the value yourself. It must be what a read with this key would return.
 * session.put('photo 1', { id: 1, caption: 'low tide' })
 * ```
 *
 * A value is used until a replica has the write and can serve the read, or until `ttlMs` has passed.
 *
 * - **Nobody else gets the value.** Values are kept for each user, or for each session without a user.
 * - **A later write of the same user invalidates the value**, unless that write had another scope.
 * - **In a transaction**, the value is kept only if the transaction commits.
 * - **The cache lives in one process.** `sessionCache: { maxSessions, maxEntries }` limits it. In another process, the read
 *   tries the next rung.
 */
export function sessionCache(options: SessionCacheOptions = {}): Rung {
  checkOptions('sessionCache()', options, { ttlMs: number({ min: 1 }) })
  const { ttlMs = DEFAULT_TTL_MS } = options
  SessionCaches.keepValuesFor(ttlMs)

  return defineRung({
    name: 'sessionCache',
    fenced: true,
    step(situation) {
      const { cached, cluster, fence, now } = situation
      if (cached === undefined || now - cached.storedAt >= ttlMs) return undefined
      // An uncertain session must ask the primary. And if a failover cut off the write that the value shows,
      // the value must not serve: the session would go on working with data that no longer exist.
      if (fence.kind === 'primary' || fence.kind === 'possibly-lost' || !isPreserved(cached.position, cluster)) return undefined
      const [own, older] = cached.position.entries
      // After a failover, a position may name two histories. Then no replica is known to have both.
      const isReplicated =
        older === undefined && pickReplica(situation, own === undefined ? fence : { kind: 'at', ...own })?.balanced === false
      return isReplicated ? undefined : { kind: 'cached' }
    },
  })
}

/** Whether the cluster's present history contains the whole position. */
function isPreserved(position: Position, cluster: Cluster): boolean {
  const isPart = (timeline: string, offset: bigint) =>
    isPresent(timeline, cluster) || cluster.verdict(timeline, offset) === 'preserved'
  return position.entries.every(({ lineage, offset }) => isPart(lineage, offset))
}

/** Identifies the author of cached values: a user's id, or an object for an anonymous session. */
export type Author = string | object

/** The size limits of the session cache. */
export interface SessionCacheLimits {
  /**
   * The maximum number of users (or anonymous sessions) with cached values. The least recently used is evicted first.
   * Default 1 000.
   */
  readonly maxSessions?: number
  /** The maximum number of values per user (or anonymous session). The least recently used is evicted first. Default 100. */
  readonly maxEntries?: number
}

/** A load that is running, which several callers share if they act for the same user. */
export interface Load<R> {
  /** The value that is being loaded shows at least everything up to this position. */
  readonly needed: Position
  readonly result: Promise<R>
}

/** A write in progress whose value is to be cached. */
export interface KeptWrite {
  readonly author: Author
  readonly key: string
  /** How many writes of this user (or anonymous session) had already ended when this write was sent. */
  readonly after: number
  /** The primary's known position when this write was sent. */
  readonly floor: Position
}

/** A value on its way into the cache. */
export interface KeptValue {
  readonly rows: CacheEntry['rows']
  /** Absent if the rows come from a statement. */
  readonly put?: CacheEntry['put']
}

interface OwnCache {
  writes: number
  readonly entries: RecentMap<string, CacheEntry>
  readonly loads: Map<string, Load<unknown>>
}

/** The session caches of one database: one for each user or anonymous session. */
export class SessionCaches {
  /**
   * The longest `ttlMs` of any rung in this process. It is static, because a value's lifetime depends on the ladder that *reads*
   * it, which its database may not have seen yet.
   */
  static #longestTtlMs = DEFAULT_TTL_MS

  readonly writers: RecentWriters
  /** What the author has written since an entry was stored. */
  readonly #laterWrites = new WeakMap<CacheEntry, ReadonlySet<ScopeId> | 'all'>()
  readonly #byAuthor: LRUCache<Author, OwnCache>
  readonly #maxEntries: number
  readonly #clock: Clock
  #nextSweep: Timer | undefined

  constructor(limits: SessionCacheLimits = {}, clock: Clock = systemClock) {
    const entries = number({ integer: true, min: 1, max: MAX_ENTRIES })
    checkOptions('sessionCache', limits, { maxSessions: entries, maxEntries: entries })
    const { maxSessions = 1_000, maxEntries = 100 } = limits
    this.#byAuthor = new LRUCache({ max: maxSessions })
    this.#maxEntries = maxEntries
    this.#clock = clock
    this.writers = new RecentWriters(clock)
  }

  /** A rung may serve values of this age, so no database frees them sooner. */
  static keepValuesFor(ttlMs: number): void {
    SessionCaches.#longestTtlMs = Math.max(SessionCaches.#longestTtlMs, ttlMs)
  }

  /** The value that this user (or anonymous session) has cached under `key`; `undefined` when there is none. */
  get(author: Author, key: string): CacheEntry | undefined {
    return this.#byAuthor.get(author)?.entries.get(key)
  }

  /**
   * Stores `entry`, unless the cached one is newer. So a slow refresh cannot undo a newer write. If neither
   * position includes the other, the cache keeps neither entry.
   */
  put(author: Author, key: string, entry: CacheEntry): void {
    const { entries } = this.#of(author)
    const known = entries.peek(key)
    if (known === undefined || entry.position.includes(known.position)) entries.set(key, entry)
    else if (!known.position.includes(entry.position)) entries.delete(key)

    this.#scheduleSweep()
  }

  /** Call this before sending a write whose value is to be cached. {@link isAlone} needs the result. */
  begin(author: Author, key: string, floor: Position): KeptWrite {
    return { author, key, after: this.#of(author).writes, floor }
  }

  /**
   * Whether no other write of the same user (or anonymous session) has ended since this write was sent. Only then may
   * the cache keep the value of this write.
   *
   * The server tells a write's position after the commit. So the position may include the other write as well,
   * although this write's value does not show it.
   */
  isAlone({ author, after }: KeptWrite): boolean {
    return this.#of(author).writes === after
  }

  /**
   * Call this after each write of a user (or anonymous session). Drops the cached values whose position includes the
   * new write, because they may not show it. `position` is `undefined` when it is not known. Then all values of that
   * user are dropped. The other values no longer serve reads of `scopes`. Default: any read.
   */
  wrote(author: Author, position: Position | undefined, scopes?: readonly ScopeId[]): void {
    const own = this.#byAuthor.peek(author)
    if (own === undefined) return
    own.writes++
    for (const [key, entry] of [...own.entries.entries()]) {
      if (position === undefined || entry.position.includes(position)) own.entries.delete(key)
      else this.#noteLaterWrite(entry, scopes)
    }
  }

  #noteLaterWrite(entry: CacheEntry, scopes: readonly ScopeId[] | undefined): void {
    const known = this.#laterWrites.get(entry) ?? []
    if (known === 'all') return

    const joined = scopes?.length ? new Set([...known, ...scopes]) : undefined
    this.#laterWrites.set(entry, joined === undefined || joined.size > MAX_LATER_SCOPES ? 'all' : joined)
  }

  /** Whether a later write of its author in this process may have changed the value, for a read of `scopes`. */
  isOutdated(entry: CacheEntry, scopes: readonly ScopeId[] | undefined): boolean {
    const later = this.#laterWrites.get(entry)
    if (later === undefined) return false
    return later === 'all' || scopes === undefined || scopes.some(scope => later.has(scope))
  }

  delete(author: Author, key: string): void {
    this.#byAuthor.peek(author)?.entries.delete(key)
  }

  /**
   * Loads a value once for several callers. A caller shares the running load if that load is sure to see everything
   * up to the position `needed`. Otherwise a new load begins.
   */
  loadOnce<R>(author: Author, key: string, needed: Position, load: () => Promise<R>): Promise<R> {
    const { loads } = this.#of(author)
    const running = loads.get(key)
    // The running load may have failed because of its own caller's deadline or ladder. So this caller tries for
    // itself.
    if (running?.needed.includes(needed)) return (running.result as Promise<R>).catch(load)

    const result = load()
    const own = { needed, result }
    loads.set(key, own)
    const done = () => {
      if (loads.get(key) === own) loads.delete(key)
    }
    result.then(done, done)
    return result
  }

  /** Frees all values. */
  close(): void {
    this.#nextSweep?.cancel()
    this.#byAuthor.clear()
  }

  #scheduleSweep(): void {
    this.#nextSweep ??= this.#clock.setTimer(() => this.#sweep(), SWEEP_EVERY_MS)
  }

  /** Frees expired values. Their authors stay, because a write in flight relies on the author's count of writes. */
  #sweep(): void {
    const expiredUpTo = this.#clock.now() - SessionCaches.#longestTtlMs
    this.#nextSweep = undefined

    for (const { entries } of this.#byAuthor.values()) {
      for (const [key, { storedAt }] of entries.entries()) {
        if (storedAt <= expiredUpTo) entries.delete(key)
      }
      if (entries.size > 0) this.#scheduleSweep()
    }
  }

  #of(author: Author): OwnCache {
    const known = this.#byAuthor.get(author)
    if (known !== undefined) return known
    const created = { writes: 0, entries: new RecentMap<string, CacheEntry>(this.#maxEntries), loads: new Map() }
    this.#byAuthor.set(author, created)
    return created
  }
}
