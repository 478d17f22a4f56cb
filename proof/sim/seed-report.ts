import type { Assumption } from './fault-model.ts'

/** A violation in the result of one seed. */
export interface Violation {
  /** The name of the rule: one of the checker's rules or of the simulator's own rules. */
  readonly rule: string
  /** What happened, and why that breaks the rule. */
  readonly words: string
  /** The ids of the operations that show the violation. */
  readonly operations: readonly number[]
}

/** How often each event happened, for example `fault crash`, `rung wait` or `reroute busy`. */
export type Coverage = Readonly<Record<string, number>>

export interface SeedReport {
  readonly seed: number
  /** Whether this is about the seed's world with several regions. */
  readonly hasRegions: boolean
  /** Whether it is about the seed's world with commit wait. */
  readonly hasCommitWait?: boolean | undefined
  readonly hasSharedWrites?: boolean | undefined
  readonly ops: number
  readonly violations: readonly Violation[]
  /** The assumptions that the world has broken. None: it has stayed inside the fault model. */
  readonly broken: readonly Assumption[]
  readonly coverage: Coverage
}

/** Counts events. */
export class Tally {
  readonly #counts = new Map<string, number>()

  add(what: string, times = 1): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + times)
  }

  addAll(coverage: Coverage): void {
    for (const [what, times] of Object.entries(coverage)) this.add(what, times)
  }

  /** All counts, sorted by name, so that equal tallies give equal texts. */
  get coverage(): Coverage {
    return Object.fromEntries([...this.#counts].sort(([a], [b]) => (a < b ? -1 : 1)))
  }
}
