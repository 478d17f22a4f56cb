import type { HistoryRecord } from './record.ts'
import type { RuleName } from './rules.ts'

/** A violation of a rule. */
export interface Violation {
  readonly rule: RuleName
  /** One sentence: what happened, and why it breaks the rule. */
  readonly message: string
  readonly session?: string
  readonly key?: string
  /** The records that the message names. The first one breaks the rule. */
  readonly records: readonly HistoryRecord[]
  /**
   * A minimal set of records that shows the violation, ordered by time. `checkHistory` finds the violation in these
   * records alone, but not if one is missing. Only very long counterexamples may have unnecessary records.
   */
  readonly counterexample: readonly HistoryRecord[]
}

/** `not-decidable`: no violation was found, but the recorded history leaves some cases open. */
export type Verdict = 'holds' | 'violated' | 'not-decidable'

export interface RuleReport {
  readonly verdict: Verdict
  /** The number of cases on which the rule was checked. If it is 0, the verdict `holds` means nothing. */
  readonly checked: number
  readonly violations: number
  readonly undecided: number
}

export interface LostWrites {
  /** The number of lost writes: they were acknowledged, but did not lead to the final value of their key. */
  readonly total: number
  /** Lost writes that were reported to their session. */
  readonly reported: number
  /** Lost writes whose session read the key again without getting a report of the loss. */
  readonly unreported: number
}

export interface HistoryCounts {
  readonly operations: number
  readonly ok: number
  readonly failed: number
  readonly unknown: number
  /** The number of operations that read something. `writes`: the number of operations that wrote something. */
  readonly reads: number
  readonly writes: number
  readonly sessions: number
  readonly keys: number
  /** The number of operations on each `path`. */
  readonly paths: Readonly<Record<string, number>>
}

export interface HistoryReport {
  /** Whether there is no violation. */
  readonly ok: boolean
  readonly counts: HistoryCounts
  readonly lostWrites: LostWrites
  readonly rules: Readonly<Record<RuleName, RuleReport>>
  /** The number of all violations. */
  readonly violationCount: number
  /** The first violations that the checker found of each rule, in the order of finding. That need not be the order of time. */
  readonly violations: readonly Violation[]
}
