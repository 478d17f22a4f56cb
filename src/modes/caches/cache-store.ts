/** Where the shared cache keeps its values: the interface of a store, and a store in this process's memory. */
import { LRUCache } from 'lru-cache'
import { CALLBACK, MAX_ENTRIES, number } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'
import { systemClock } from '../../core/time/clock.ts'

/**
 * A key-value store with compare-and-set, which several processes may share. `fencedCache()` keeps its values in it.
 *
 * The store may forget any entry at any time. `ttlMs` only limits how long an entry uses memory. It does not
 * decide whether a value is fresh enough: the cache does, by the position that it keeps with each value. So
 * even a store that returns old values, after a failover of its own, cannot cause a stale read.
 *
 * Every method may reject. After a rejected `compareAndSet` the value may or may not have been set.
 */
export interface CacheStore {
  /** The value under `key`. `undefined` when there is none or it has expired. */
  get(key: string): Promise<string | undefined>
  /**
   * Sets `value` for `ttlMs` milliseconds, but only if the present value is `expected`. `expected` is
   * `undefined` when there must be no value, or an expired one. Returns whether it set the value.
   *
   * It must be atomic: of several concurrent calls with the same `expected`, at most one may change the value.
   * Rejects with `ConfigurationError` when `ttlMs` is not a positive number.
   */
  compareAndSet(key: string, expected: string | undefined, value: string, ttlMs: number): Promise<boolean>
}

export interface MemoryCacheStoreOptions {
  /** The maximum number of entries, beyond which the least recently used one is evicted. Default 10 000. */
  readonly maxEntries?: number
  /** The clock for `ttlMs`: monotonic, in milliseconds. Default: the clock of this process. */
  readonly now?: () => number
}

/**
 * A cache store in the memory of this process, not shared with other processes. Throws `ConfigurationError`
 * when `maxEntries` is not a positive whole number.
 */
export function memoryCacheStore(options: MemoryCacheStoreOptions = {}): CacheStore {
  checkOptions('memoryCacheStore()', options, {
    maxEntries: number({ integer: true, min: 1, max: MAX_ENTRIES }),
    now: CALLBACK,
  })

  const { maxEntries = 10_000, now = systemClock.now } = options
  // Resolution 0 makes the cache read the clock at each access. Otherwise it could return a value shortly after
  // its expiry.
  const entries = new LRUCache<string, string>({ max: maxEntries, perf: { now }, ttlResolution: 0 })
  return {
    async get(key) {
      return entries.get(key)
    },
    // Atomic, because nothing is awaited between reading and setting the value.
    async compareAndSet(key, expected, value, ttlMs) {
      const ttl = wholeTtl(ttlMs)
      if (entries.get(key) !== expected) return false
      entries.set(key, value, { ttl })
      return true
    },
  }
}

/** `ttlMs` rounded up to whole milliseconds. Throws `ConfigurationError` when it is not a positive number. */
export function wholeTtl(ttlMs: number): number {
  checkOptions('compareAndSet()', { ttlMs }, { ttlMs: number({ above: 0 }) }, 'ttlMs')
  return Math.ceil(ttlMs)
}
