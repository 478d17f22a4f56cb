/** A store for the shared cache (`fencedCache()`) in Redis. */

import { TEXT } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'
import { type CacheStore, wholeTtl } from '../../modes/caches/cache-store.ts'
import { CLIENT_OPTIONS, DEFAULT_TIMEOUT_MS, type RedisClientOptions, script, scriptRunner } from './redis-client.ts'

export interface RedisCacheStoreOptions extends RedisClientOptions {
  /** The prefix of all Redis keys. Default `tidemark:cache:`. */
  readonly prefix?: string
}

/** The Lua script that returns a cached value. KEYS: the key. */
const GET = script(`return redis.call('GET', KEYS[1])`)

/**
 * The Lua script that sets a value only if the stored value is the expected one. Returns 1 when the new value
 * was set, otherwise 0.
 *
 * KEYS: the key. ARGV: whether a value is expected (1 or 0), the expected value, the new value, its time to live in
 * milliseconds. In Lua, `GET` of a missing key returns `false`.
 */
const COMPARE_AND_SET = script(`
local expected = ARGV[1] == '1' and ARGV[2]
if redis.call('GET', KEYS[1]) ~= expected then return 0 end
redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[4])
return 1
`)

/**
 * A cache store in Redis or Redis Cluster, shared by all processes that use it. Its size is limited by the values' time
 * to live and by Redis' own setting `maxmemory`.
 *
 * Throws `ConfigurationError` for an invalid option. Methods reject with the client's error, or after `timeoutMs`.
 */
export function redisCacheStore(options: RedisCacheStoreOptions): CacheStore {
  checkOptions('redisCacheStore()', options, { ...CLIENT_OPTIONS, prefix: TEXT }, 'client')
  const { client, prefix = 'tidemark:cache:', timeoutMs = DEFAULT_TIMEOUT_MS } = options
  const run = scriptRunner(client, timeoutMs)
  return {
    async get(key) {
      const value = await run(GET, [prefix + key], [])
      return typeof value === 'string' ? value : undefined
    },
    async compareAndSet(key, expected, value, ttlMs) {
      const ttl = wholeTtl(ttlMs)
      const args = [expected === undefined ? '0' : '1', expected ?? '', value, String(ttl)]
      return Number(await run(COMPARE_AND_SET, [prefix + key], args)) === 1
    },
  }
}
