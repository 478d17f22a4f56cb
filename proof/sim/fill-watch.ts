/** Watches the values that enter the shared cache, for the rule `fills-stay-behind`. */
import type { CacheStore } from '../../src/core/cache/cache-store.js'
import type { ReadValue, WrittenValue } from '../../src/testing/history/record.js'
import { isLetGo } from './exclusions.js'
import type { Violations } from './own-rules.js'
import type { Values } from './recorder.js'
import type { Truth } from './truth.js'

interface Fill {
  readonly key: string
  readonly shown: ReadonlyMap<string, string | null>
  /** The earlier invalidated writes whose tombstones the store still had. */
  readonly after: readonly Invalidated[]
  /** The number of the key's tombstones before this fill. */
  readonly tombstones: number
}

/** A write whose invalidation has succeeded. */
interface Invalidated {
  readonly written: WrittenValue
  /** The number of the key's tombstones before this invalidation. */
  readonly tombstones: number
}

export class FillWatch {
  readonly #invalidated = new Map<string, Invalidated[]>()
  readonly #fills: Fill[] = []
  /** The tombstones of each key, in order. */
  readonly #tombstones = new Map<string, Values[]>()

  /**
   * Wraps a router's store, and records every value that is set. `look` returns the servers' values for a tombstone, if the
   * router may drop positions.
   */
  watch(store: CacheStore, look: () => Values | undefined): CacheStore {
    return {
      get: key => store.get(key),
      compareAndSet: async (key, expected, text, ttlMs) => {
        const set = await store.compareAndSet(key, expected, text, ttlMs)
        const { value } = JSON.parse(text) as { readonly value?: readonly ReadValue[] }
        if (set && value !== undefined) this.#fill(key, new Map(value))
        const tombstone = set && value === undefined ? look() : undefined
        if (tombstone !== undefined) listOf(this.#tombstones, key).push(tombstone)
        return set
      },
    }
  }

  /** Records that the invalidation of a write has succeeded. */
  invalidated(key: string, written: readonly WrittenValue[]): void {
    const tombstones = this.#tombstones.get(key)?.length ?? 0
    listOf(this.#invalidated, key).push(...written.map(each => ({ written: each, tombstones })))
  }

  /** Records that the store has lost everything, including its tombstones. */
  forgotten(): void {
    this.#invalidated.clear()
  }

  /**
   * Checks all fills. A value may lack writes that a failover has lost, and writes whose position was dropped ({@link isLetGo}).
   * `rivals`: whether a lost write could come back in this world. That is known only at its end.
   */
  judge(truth: Truth, rivals: boolean, violations: Violations): void {
    for (const { key, shown, after, tombstones } of this.#fills) {
      const isMissing = ({ written: [at, value] }: Invalidated) =>
        truth.isKept(at, value) && !truth.includes(at, shown.get(at) ?? null, value)
      const since = (before: number) => (rivals ? (this.#tombstones.get(key)?.slice(before, tombstones) ?? []) : [])
      const missing = after.find(each => isMissing(each) && !isLetGo(each.written, since(each.tombstones), truth))
      if (missing === undefined) continue
      const values = [...shown.values()].join()
      violations.add(
        'fills-stay-behind',
        `${key} = ${values} entered the shared cache after ${missing.written[1]} had been written and invalidated`,
      )
    }
  }

  #fill(key: string, shown: Fill['shown']): void {
    const after = [...(this.#invalidated.get(key) ?? [])]
    this.#fills.push({ key, shown, after, tombstones: this.#tombstones.get(key)?.length ?? 0 })
  }
}

function listOf<T>(lists: Map<string, T[]>, key: string): T[] {
  const known = lists.get(key)
  if (known !== undefined) return known
  const created: T[] = []
  lists.set(key, created)
  return created
}
