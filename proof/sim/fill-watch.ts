/** Watches the values that enter the shared cache, for the rule `fills-stay-behind`. */
import type { CacheStore } from '../../src/modes/caches/cache-store.ts'
import type { ReadValue, WrittenValue } from '../../src/testing/history/record.ts'
import type { Facts } from './excuses.ts'
import type { Violations } from './own-rules.ts'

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
  /** For each tombstone of each key, in order: the primary of the process that set it. */
  readonly #tombstones = new Map<string, string[]>()

  /** Wraps a router's store, and records every value that is set. `primary` returns the incarnation of the router's primary. */
  watch(store: CacheStore, primary: () => string | undefined): CacheStore {
    return {
      get: key => store.get(key),
      compareAndSet: async (key, expected, text, ttlMs) => {
        const set = await store.compareAndSet(key, expected, text, ttlMs)
        const { value } = JSON.parse(text) as { readonly value?: readonly ReadValue[] }
        if (set && value !== undefined) this.#fill(key, new Map(value))
        const tombstone = set && value === undefined ? primary() : undefined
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
   * Checks all fills. A value may lack writes that a failover has lost. A later tombstone drops the position of a write that its
   * process's primary lacks: otherwise the key could never be cached again.
   */
  check({ truth, excuse }: Facts, violations: Violations): void {
    for (const { key, shown, after, tombstones } of this.#fills) {
      const isMissing = ({ written: [at, value] }: Invalidated) =>
        truth.isKept(at, value) && !truth.includes(at, shown.get(at) ?? null, value)
      const isDropped = ({ written: [at, value], tombstones: before }: Invalidated) =>
        truth.lacked(this.#tombstones.get(key)?.slice(before, tombstones), at, value) && excuse('rival-timeline')
      const missing = after.find(each => isMissing(each) && !isDropped(each))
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
