import type { HistoryRecord } from './record.ts'
import { RULE_NAMES, type RuleName } from './rules.ts'

/** A broken rule. The message names the `records`. `context` has more records that the counterexample may need. */
export interface Finding {
  readonly rule: RuleName
  readonly message: string
  readonly session?: string
  readonly key?: string
  readonly records: readonly HistoryRecord[]
  readonly context: readonly HistoryRecord[]
}

export interface Tally {
  checked: number
  violations: number
  undecided: number
}

/** Counts how often each rule held or was broken, and keeps the first violations of each rule. */
export class Findings {
  readonly kept: Finding[] = []
  readonly lostWrites = { total: 0, reported: 0, unreported: 0 }
  readonly #tallies = Object.fromEntries(RULE_NAMES.map(rule => [rule, nothing()])) as Record<RuleName, Tally>
  readonly #rules: ReadonlySet<RuleName>
  readonly #maxPerRule: number

  /** `rules`: the rules to report. Results of other rules are ignored. */
  constructor(rules: Iterable<RuleName>, maxPerRule: number) {
    this.#rules = new Set(rules)
    this.#maxPerRule = maxPerRule
  }

  tally(rule: RuleName): Tally {
    return this.#rules.has(rule) ? this.#tallies[rule] : nothing()
  }

  holds(rule: RuleName): void {
    this.#tallies[rule].checked++
  }

  undecided(rule: RuleName): void {
    const tally = this.#tallies[rule]
    tally.checked++
    tally.undecided++
  }

  /** Counts a violation. Keeps only the first ones of each rule, and calls `describe` only for these. */
  violated(rule: RuleName, describe: () => Omit<Finding, 'rule'>): void {
    const tally = this.#tallies[rule]
    tally.checked++
    tally.violations++
    if (tally.violations <= this.#maxPerRule && this.#rules.has(rule)) this.kept.push({ rule, ...describe() })
  }
}

function nothing(): Tally {
  return { checked: 0, violations: 0, undecided: 0 }
}
