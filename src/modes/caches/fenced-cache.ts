/**
 * A cache that all users share and that never hides a session's own writes. It works over any store with
 * compare-and-set.
 *
 * **The race that it prevents.**
 *
 * 1. A reader misses the cache and reads the old value from a replica that is behind.
 * 2. A writer commits a new value and invalidates the cache entry.
 * 3. The reader stores the old value. Now everybody gets it until it expires, even the writer.
 *
 * **Deleting the entry does not help.** After a deletion, nothing shows that the reader's value is too old. A
 * second deletion a little later does not help either, because the replica may be behind for longer.
 *
 * **How it works.** Each entry has a position: its value shows at least everything up to that position. An
 * invalidation does not delete the entry. It leaves a *tombstone*: an entry without a value, at the position of the
 * write.
 *
 * - Storing a value replaces an entry only if the value's position includes the entry's position.
 *   Compare-and-set makes this safe for concurrent callers. So a value from before an invalidation cannot be
 *   stored after it.
 * - A session accepts an entry only if the entry's position includes everything that the session must see. So
 *   the cache never hides a session's own write, even if the invalidation failed.
 * - With several regions that take writes, the position of a tombstone and that of the present entry may be
 *   incomparable: neither includes the other. Then the new tombstone gets a position that includes both,
 *   because later values must still include both.
 *
 * **Why a tombstone may expire.** It lives for `tombstoneMs`, or until a value replaces it. That value lives for `ttlMs`.
 * A value is stored only if the node that it was read from was behind the primary by less than half of the shorter time.
 * So this node has applied every write whose tombstone is gone. The other half is a margin: the clocks of the store and of
 * this router do not run at exactly the same speed.
 *
 * **Read in this order:** this file, then `cache-store.ts`. After a failover, old entries stay until they expire, but a
 * later fence refuses them.
 */

import { type Events, publish } from '../../core/events/events.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import { Position } from '../../core/position/position.ts'
import { scopeIds } from '../../core/position/scope-id.ts'
import type { ReadFacts } from '../../core/seam/read-needs.ts'
import { CLOCK, number, SCOPE, TIMEOUT } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds, withDefaults } from '../../core/support/options.ts'
import { type Clock, systemClock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import { optInOf } from '../sessions/needs/request-needs.ts'
import type { Session } from '../sessions/session/public-session.ts'
import type { Session as SessionImpl } from '../sessions/session/session.ts'
import { allWrites, neededBy } from '../sessions/token/history.ts'
import type { CacheStore } from './cache-store.ts'

/** A session that can make a copy of itself with `fork()`. The sessions of all database engines can. */
export interface CachingSession extends Session {
  fork(): CachingSession
}

/** Every engine's sessions extend the core's class. */
interface SessionInside extends SessionImpl {
  fork(): SessionInside
  /** The enclosing call of `db.withOptions()`. */
  readonly optionsCall?: { readonly options: ReadFacts } | undefined
}

export interface FencedCacheOptions {
  /** The maximum time for which a value is cached, in milliseconds. Default 60 000. */
  readonly ttlMs?: number
  /** Shortens each value's TTL by a random fraction up to this one, so that values do not all expire at once. Default 0.1. */
  readonly jitter?: number
  /** The TTL of the tombstone that `invalidate` leaves in place of a value, in milliseconds. Default 600 000. */
  readonly tombstoneMs?: number
  /** The timeout of a store operation, in milliseconds. Default 250. */
  readonly storeTimeoutMs?: number
  /**
   * The maximum number of concurrent loads that callers can share. Beyond it, each caller loads its own value. Default
   * 10 000.
   */
  readonly maxLoads?: number
  /** The source of time and timers, which tests can replace with a virtual one. Default: the system clock. */
  readonly clock?: Clock
}

export interface CacheReadOptions {
  /**
   * The scopes (keys, objects or tables) that the value depends on, so that the session's writes to other scopes do not make
   * it stale. The value must not depend on anything else.
   */
  readonly scope?: string | readonly string[]
}

export interface FencedCache {
  /**
   * Returns the cached value for `key` if it is fresh enough for this session, and otherwise calls `load`.
   *
   * `load` must read only through the session that it receives, because that is how the cache learns the value's position.
   * Values are stored as JSON, and callers that share a load each get a copy made from that JSON.
   * If the store fails, the call loads the value instead of failing.
   *
   * With the `latest` guarantee, a cached value is used only if nothing has been committed since it was loaded.
   */
  get<T, S extends CachingSession>(
    session: S,
    key: string,
    load: (session: S) => Promise<T>,
    options?: CacheReadOptions,
  ): Promise<T>
  /**
   * Invalidates the cached value for `key`. Call this after `session` has committed a write that changes the value.
   *
   * If the store fails, this logs a warning and resolves to `false`. Other sessions may then get the stale value until it
   * expires, but this session never does.
   */
  invalidate(session: Session, key: string): Promise<boolean>
}

/**
 * What the store holds under a key: a cached value, or a tombstone, which `invalidate` leaves and which has no
 * `value`. `at` is the position of the value or of the write. It is `null` when the position of the write is
 * not known. Such a tombstone prevents every value from being stored until the tombstone expires.
 */
interface Entry {
  readonly at: readonly (readonly [timeline: string, offset: string])[] | null
  readonly value?: unknown
}

/** A load that is running, which other callers can share. */
interface Load {
  /** The value that is being loaded shows at least everything up to this position. */
  readonly needed: Position
  /** The JSON text of `{ value }`, from which each caller gets its own copy. `undefined`: each must load for itself. */
  readonly shared: Promise<string | undefined>
}

interface Loaded {
  readonly value: unknown
  /**
   * Whether a read during the load gave a weaker guarantee than its session asked for. A rung of the session's
   * own ladder may allow that. Other callers have not chosen that rung, so they do not use the value.
   */
  readonly gaveLess: boolean
}

/** How often to retry when other callers keep changing the entry at the same time. */
const MAX_TRIES = 8

const DEFAULTS = { ttlMs: 60_000, jitter: 0.1, tombstoneMs: 600_000, storeTimeoutMs: 250, maxLoads: 10_000, clock: systemClock }
const OPTIONS: Kinds<FencedCacheOptions> = {
  ttlMs: number({ above: 0 }),
  jitter: { expected: 'a number from 0 to less than 1', fits: value => typeof value === 'number' && value >= 0 && value < 1 },
  tombstoneMs: number({ above: 0 }),
  storeTimeoutMs: TIMEOUT,
  maxLoads: number({ min: 0 }),
  clock: CLOCK,
}
const READ_OPTIONS: Kinds<CacheReadOptions> = { scope: SCOPE }

/**
 * A cache for all users that never hides a session's own write. See docs/recipes/caches.md#shared-cache.
 *
 * ```ts
 * import { fencedCache, memoryCacheStore } from 'tidemark'
 *
 * const cache = fencedCache(memoryCacheStore())
 *
 * await session.query("INSERT INTO photos VALUES (1, 'low tide')")
 * await cache.invalidate(session, 'photo 1') // after the commit
 *
 * const photo = await cache.get(session, 'photo 1', async reader => {
 *   const { rows } = await reader.query('SELECT caption FROM photos WHERE id = 1')
 *   return rows[0]
 * })
 * ```
 */
export function fencedCache(store: CacheStore, options: FencedCacheOptions = {}): FencedCache {
  checkOptions('fencedCache()', options, OPTIONS)
  const cache = new StoredCache(store, withDefaults(DEFAULTS, options))
  return { get: cache.get.bind(cache), invalidate: cache.invalidate.bind(cache) }
}

class StoredCache implements FencedCache {
  readonly #store: CacheStore
  readonly #options: Required<FencedCacheOptions>
  readonly #loads = new Map<string, Load>()

  constructor(store: CacheStore, options: Required<FencedCacheOptions>) {
    this.#store = store
    this.#options = options
  }

  async get<T, S extends CachingSession>(
    session: S & SessionInside,
    key: string,
    load: (session: S) => Promise<T>,
    options: CacheReadOptions = {},
  ): Promise<T> {
    checkOptions('cache.get()', options, READ_OPTIONS)
    // Three kinds of session cannot use a cached value:
    // - An uncertain one: no position proves that the value is fresh enough.
    // - One with a possibly lost write: only a real read reports the loss.
    // - One with monotonic reads: an entry does not say how new its data are at most. So after a cached value, a later
    //   read could show older data, and the session could not notice.
    const { db } = session
    const publishResult = (result: Events['tidemark:cache']['result']) =>
      publish('tidemark:cache', () => ({ db, cache: 'fenced', result }))
    if (!(await session.ready()) || session.guarantee === 'monotonic-reads') {
      publishResult('bypassed')
      return load(session)
    }

    // Commit wait waits for replicas, not for caches. So a recent position would not do here.
    const read = session.optionsCall?.options
    const isLatest = isTokenless(session.needsOf(optInOf(read)).guarantee) || read?.guarantee === 'latest'
    const needed = isLatest
      ? await session.latestPosition()
      : neededBy(session.causal.here, session.guarantee, scopeIds(options.scope))
    if (needed === undefined) {
      publishResult('bypassed')
      return load(session)
    }

    const found = await this.#callStore(db, 'get', () => this.#store.get(key))
    const entry = found?.value === undefined ? undefined : parse(found.value)
    const hasValue = entry !== undefined && 'value' in entry
    const serves = hasValue && positionOf(entry)?.includes(needed) === true
    publishResult(found === undefined ? 'failed' : serves ? 'hit' : hasValue ? 'refused' : 'miss')
    if (serves) return entry.value as T

    const loadAndFill = async () => {
      const reader = session.fork() as S & SessionInside
      const before = reader.history
      try {
        const value = await load(reader)
        if (found !== undefined) await this.#fill(key, value, reader)
        return { value, gaveLess: reader.served.gaveLess }
      } finally {
        // Also after an error: if the fork was told of a lost write, this session counts as told.
        session.causal.reconcile(reader, before)
        session.served.degradeTo(reader.served.freshness)
      }
    }

    // A running load began before this call. So it may lack a commit that `latest` must show.
    return isLatest ? (await loadAndFill()).value : (this.#loadOnce(key, needed, loadAndFill) as Promise<T>)
  }

  /**
   * Loads a value once for several callers. A caller shares a running load if that load is sure to see all that
   * the caller needs.
   */
  async #loadOnce(key: string, needed: Position, load: () => Promise<Loaded>): Promise<unknown> {
    const running = this.#loads.get(key)
    if (running?.needed.includes(needed)) {
      const shared = await running.shared
      return (shared === undefined ? await load() : (JSON.parse(shared) as Entry)).value
    }
    return (await this.#startLoad(key, needed, load, running)).value
  }

  #startLoad(key: string, needed: Position, load: () => Promise<Loaded>, running: Load | undefined): Promise<Loaded> {
    const loaded = load()
    if (this.#loads.size >= this.#options.maxLoads && running === undefined) return loaded

    // This is the first callback of `loaded`, so the text is taken before the loading caller can change the value.
    // A load may fail because of its own caller's deadline or ladder, so the others try for themselves.
    const shared = loaded.then(({ value, gaveLess }) => (gaveLess ? undefined : JSON.stringify({ value }))).catch(() => undefined)
    const own = { needed, shared }
    this.#loads.set(key, own)
    const done = () => {
      if (this.#loads.get(key) === own) this.#loads.delete(key)
    }
    loaded.then(done, done)
    return loaded
  }

  async #fill(key: string, value: unknown, reader: SessionInside): Promise<void> {
    const { readAt, readStaleMs } = reader
    const { ttlMs, jitter, tombstoneMs, clock } = this.#options
    const longestLagMs = Math.min(tombstoneMs, ttlMs * (1 - jitter)) / 2
    // The value must not be shared when its position is not known, or when its node was too far behind.
    if (readAt === undefined || readStaleMs > longestLagMs) return
    const next = (present: Entry | undefined) => {
      if (present === undefined) return { at: entriesOf(readAt), value }
      const there = positionOf(present)
      return there !== undefined && readAt.includes(there) ? { at: entriesOf(readAt), value } : undefined
    }
    await this.#replace(reader.db, key, ttlMs * (1 - jitter * clock.random()), next)
  }

  async invalidate(session: SessionImpl, key: string): Promise<boolean> {
    const { uncertain } = session.causal.here
    const position = uncertain ? undefined : allWrites(session.causal.here)
    const next = async (present: Entry | undefined) => {
      if (position === undefined) return { at: null }
      if (present === undefined) return { at: entriesOf(position) }
      const there = positionOf(present)
      if (there === undefined || there.includes(position)) return undefined
      return { at: entriesOf(position.join(await session.keptOf(there))) }
    }
    return (await this.#replace(session.db, key, this.#options.tombstoneMs, next)) !== undefined
  }

  /**
   * Replaces the cached entry under `key`. `next` gets the present entry and returns the new one, or
   * `undefined` to keep the present one. Resolves to `true` when the entry was replaced, and to `false` when it
   * was kept. Resolves to `undefined` when the store failed, or when other callers kept changing the entry.
   */
  async #replace(
    db: string,
    key: string,
    ttlMs: number,
    next: (present: Entry | undefined) => Entry | undefined | Promise<Entry | undefined>,
  ): Promise<boolean | undefined> {
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const found = await this.#callStore(db, 'get', () => this.#store.get(key))
      if (found === undefined) return undefined
      const entry = await next(found.value === undefined ? undefined : parse(found.value))
      if (entry === undefined) return false
      const text = JSON.stringify(entry)
      const set = await this.#callStore(db, 'compareAndSet', () => this.#store.compareAndSet(key, found.value, text, ttlMs))
      if (set === undefined) return undefined
      if (set.value) return true
    }

    return undefined
  }

  /** Calls the store with a time limit. If the call fails, publishes a warning and returns `undefined`. Never rejects. */
  async #callStore<T>(db: string, what: string, work: () => Promise<T>): Promise<{ readonly value: T } | undefined> {
    const settled = await settleWithin(this.#options.clock, this.#options.storeTimeoutMs, work)
    if ('value' in settled) return settled
    publish('tidemark:warning', () => ({ db, message: `the store of a fenced cache failed (${what})`, cause: settled.cause }))
    return undefined
  }
}

function entriesOf(position: Position): (readonly [string, string])[] {
  return position.entries.map(({ lineage, offset }) => [lineage, String(offset)] as const)
}

function positionOf({ at }: Entry): Position | undefined {
  return at === null ? undefined : Position.of(at.map(([timeline, offset]) => ({ lineage: timeline, offset: BigInt(offset) })))
}

/**
 * Decodes an entry of the store. Returns `undefined` when the text is not a valid entry. Then the entry counts
 * as missing and gets overwritten.
 */
function parse(text: string): Entry | undefined {
  try {
    const entry = JSON.parse(text) as Entry
    if (entry === null || typeof entry !== 'object') return undefined
    positionOf(entry)
    return entry
  } catch {
    return undefined
  }
}
