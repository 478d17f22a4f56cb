/** Stores for all routers that fail on command: with an error, by never answering, or by being slow. */

import type { Position } from '../../src/core/position/position.ts'
import { type CacheStore, memoryCacheStore } from '../../src/modes/caches/cache-store.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'

export type Trouble = 'fails' | 'hangs' | 'slow'

/** The delay of a slow store. Routers wait longer than this. */
const SLOW_MS = 40
/** The delay of slow look-ups. It is shorter, so a look-up may miss a position that is just being stored. */
export const SLOW_GET_MS = 10

/** Waits in virtual time. */
export type Sleep = (ms: number) => Promise<void>

/** The failures of one kind of call. */
export class Flakiness {
  readonly #sleep: Sleep
  readonly #slowMs: number
  trouble: Trouble | undefined

  constructor(sleep: Sleep, slowMs = SLOW_MS) {
    this.#sleep = sleep
    this.#slowMs = slowMs
  }

  async through<T>(work: () => Promise<T>): Promise<T> {
    // A call to another process always takes some time.
    await this.#sleep(this.trouble === 'slow' ? this.#slowMs : 1)
    if (this.trouble === 'fails') throw new Error('the store is down')
    if (this.trouble === 'hangs') return new Promise<never>(() => {})
    return work()
  }
}

/** A process that reports missing positions counts as gone after this time: see `TokenStore.incomplete`. */
const SILENT_MS = 60_000

/**
 * A token store whose look-ups (`gets`) and writes (`raises`) fail independently. If only writes fail, processes can still read
 * the store, and report that positions are missing. `create` makes an empty store.
 */
export function flakyTokenStore(create: () => TokenStore, now: () => number, gets: Flakiness, raises: Flakiness): TokenStore {
  const reporters = new Map<string, number>()
  let store = create()
  return {
    get: user => gets.through(async () => (reporters.size > 0 ? undefined : store.get(user))),
    raise: (user, position, settled) => raises.through(() => store.raise(user, position, settled)),
    incomplete: (reporter, isIncomplete) =>
      gets.through(async () => {
        if (isIncomplete) reporters.set(reporter, now())
        else reporters.delete(reporter)
      }),
    expire: applied =>
      gets.through(async () => {
        await store.expire?.(applied)
        const silent = [...reporters].filter(([, reportedAt]) => reportedAt < now() - SILENT_MS)
        if (silent.length > 0) store = create()
        for (const [reporter] of silent) reporters.delete(reporter)
      }),
  }
}

/** One router's connection to a store like Redis, which has no `incomplete`. `cut` says how the connection fails now. */
export function remoteTokenStore(
  store: TokenStore,
  cut: () => Trouble | undefined,
  storedUpTo: Map<string, Position>,
): TokenStore {
  async function overNetwork<T>(call: () => Promise<T>): Promise<T> {
    if (cut() === 'fails') throw new Error('no connection to the store')
    return cut() === 'hangs' ? new Promise<never>(() => {}) : call()
  }
  return {
    get: user => overNetwork(() => store.get(user)),
    async raise(user, position, settled) {
      await overNetwork(() => store.raise(user, position, settled))
      storedUpTo.set(user, storedUpTo.get(user)?.join(position) ?? position)
    },
    expire: applied => overNetwork(async () => store.expire?.(applied)),
  }
}

export function flakyCacheStore(store: CacheStore, flakiness: Flakiness): CacheStore {
  return {
    get: key => flakiness.through(() => store.get(key)),
    compareAndSet: (key, expected, value, ttlMs) => flakiness.through(() => store.compareAndSet(key, expected, value, ttlMs)),
  }
}

/** The capacity of the cache. It is larger than the number of keys. */
const MAX_ENTRIES = 64

/** A cache store that can lose all its entries. */
export class ForgetfulCacheStore implements CacheStore {
  readonly #now: () => number
  #store: CacheStore

  constructor(now: () => number) {
    this.#now = now
    this.#store = memoryCacheStore({ now, maxEntries: MAX_ENTRIES })
  }

  forget(): void {
    this.#store = memoryCacheStore({ now: this.#now, maxEntries: MAX_ENTRIES })
  }

  get(key: string): Promise<string | undefined> {
    return this.#store.get(key)
  }

  compareAndSet(key: string, expected: string | undefined, value: string, ttlMs: number): Promise<boolean> {
    return this.#store.compareAndSet(key, expected, value, ttlMs)
  }
}
