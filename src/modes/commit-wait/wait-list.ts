/** The writer's side of `in-sync.ts`: which replicas a write must wait for, because a reader's lease may name them. */
import { CLOCK_MARGIN, type Entry, LEASE_MS, type OtherEntry } from './entry.ts'

export interface RequiredWait {
  readonly boundMs: number
  /** The keys of the replicas. */
  readonly waitsFor: readonly string[]
  /** Also every configured server, for readers whose entries do not name their replicas. */
  readonly everyNode?: boolean
}

/** Writes wait for an entry's replicas this long after the entry has ended. By then, each lease based on it has expired. */
const OUTLAST_MS = LEASE_MS * (1 + CLOCK_MARGIN)

export class WaitList {
  readonly #boundMs: number
  #waits: { readonly wait: RequiredWait; until: number }[] = []
  #joined: RequiredWait | undefined

  constructor(boundMs: number) {
    this.#boundMs = boundMs
  }

  /** Call it before an entry is sent: a reader may see the entry before the response arrives. */
  begin(entry: Entry): void {
    this.#add(entry, Number.POSITIVE_INFINITY)
  }

  /** Call it when this process's entries on the primary have ended, except for `standing`. */
  end(now: number, standing?: Entry): void {
    for (const each of this.#waits) {
      if (each.wait !== standing) each.until = Math.min(each.until, now + OUTLAST_MS)
    }
  }

  /**
   * Call it when `others` may not have seen this process's entry. For one lease, writes then wait for the replicas that they
   * read from. Writes also wait for every configured server, because some readers may have no entry.
   */
  inherit(others: readonly OtherEntry[], now: number): void {
    const readers = others.filter(({ readsFrom }) => readsFrom.length > 0)
    const boundMs = Math.max(0, ...readers.map(each => each.boundMs))
    this.#add({ boundMs, waitsFor: readers.flatMap(each => each.readsFrom), everyNode: true }, now + OUTLAST_MS)
  }

  /** The union of all required waits. It stays the same object until the list changes. */
  get joined(): RequiredWait {
    this.#joined ??= {
      boundMs: Math.max(this.#boundMs, ...this.#waits.map(({ wait }) => wait.boundMs)),
      waitsFor: [...new Set(this.#waits.flatMap(({ wait }) => wait.waitsFor))].sort(),
      everyNode: this.#waits.some(({ wait }) => wait.everyNode),
    }
    return this.#joined
  }

  #add(wait: RequiredWait, until: number): void {
    this.#waits.push({ wait, until })
    this.#joined = undefined
  }

  /**
   * Drops the waits that have ended: from here on, writes skip a dead replica. `now`: the last time at which the entry is
   * known to have stood.
   */
  expire(now: number): void {
    if (this.#waits.every(({ until }) => now < until)) return

    this.#waits = this.#waits.filter(({ until }) => now < until)
    this.#joined = undefined
  }
}
