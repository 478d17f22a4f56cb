/** The facts that only the simulated servers know: which value replaced which, which writes survived, and which primary had them. */

import type { FinalRecord, VersionRecord } from '../../src/testing/history/record.ts'
import type { Values } from './recorder.ts'

/** An incarnation of a server that took writes: when it ended, and its last values. */
export interface Term {
  readonly incarnation: string
  readonly endedAt: number
  readonly values: Values
}

export class Truth {
  /** In the order of their ends. */
  readonly terms: readonly Term[]
  readonly versions: readonly VersionRecord[]
  readonly finals: readonly FinalRecord[]
  /** For each key, the value that each value replaced. */
  readonly #previous = new Map<string, Map<string, string | null>>()
  /** For each key, the surviving values, each with the number of later replacements. */
  readonly #kept = new Map<string, Map<string, number>>()
  /** When each value first became visible on the server that took the write, by key and value. */
  readonly #shownAt: ReadonlyMap<string, number>

  constructor(
    versions: readonly VersionRecord[],
    finals: readonly FinalRecord[],
    shownAt: ReadonlyMap<string, number>,
    terms: readonly Term[] = [],
  ) {
    this.terms = terms
    this.#shownAt = shownAt
    this.versions = versions
    this.finals = finals
    for (const { key, value, prev } of versions) {
      const previous = this.#previous.get(key) ?? new Map()
      this.#previous.set(key, previous.set(value, prev))
    }
    for (const { key, value } of finals) {
      const kept = new Map<string, number>()
      this.#kept.set(key, kept)
      const previous = this.#previous.get(key)
      for (let at: string | null | undefined = value; at != null; at = previous?.get(at)) kept.set(at, kept.size)
    }
  }

  /** Whether the value `shown` of `key` includes the write of `value`. */
  includes(key: string, shown: string | null, value: string): boolean {
    // A surviving value includes everything that it replaced. So only a value of a discarded branch needs a walk.
    const kept = this.#kept.get(key)
    const age = shown === null ? undefined : kept?.get(shown)
    if (age !== undefined) return (kept!.get(value) ?? -1) >= age
    const previous = this.#previous.get(key)
    for (let at: string | null | undefined = shown; at != null; at = previous?.get(at)) {
      if (at === value) return true
    }
    return false
  }

  /** When the write became visible on the server that took it. `Infinity`: never. */
  shownAt(key: string, value: string): number {
    return this.#shownAt.get(nameOf(key, value)) ?? Number.POSITIVE_INFINITY
  }

  /** Whether one of these primaries lacked the write. A primary gets no commits of others, so its last values tell. */
  lacked(primaries: readonly string[] | undefined, key: string, value: string): boolean {
    return this.terms.some(
      ({ incarnation, values }) => primaries?.includes(incarnation) && !this.includes(key, values.get(key) ?? null, value),
    )
  }

  /** Whether the key's final value includes the write. */
  isKept(key: string, value: string): boolean {
    return this.#kept.get(key)?.has(value) === true
  }
}

function nameOf(key: string, value: string): string {
  return `${key} ${value}`
}
