import { describeValue } from '../../core/support/describe-value.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import { checkDeclarations, Isolation } from './checks/isolation.ts'
import { checkLatest } from './checks/latest.ts'
import { checkBounds, checkLostWrites, checkPromises } from './checks/promises.ts'
import { checkSessionGuarantees } from './checks/session-guarantees.ts'
import { checkSnapshot } from './checks/snapshots.ts'
import { smallestCounterexample } from './counterexample.ts'
import { type Finding, Findings, type Tally } from './findings.ts'
import { History } from './history.ts'
import type { HistoryRecord } from './record.ts'
import type { HistoryReport, RuleReport, Violation } from './report.ts'
import { RULE_NAMES, type RuleName } from './rules.ts'

export interface CheckOptions {
  /** The rules to check. Default: all. */
  readonly rules?: readonly RuleName[]
  /** How many violations of each rule the report describes at most. The report counts all violations. Default: 5. */
  readonly maxViolationsPerRule?: number
}

const OPTIONS: Kinds<CheckOptions> = {
  rules: {
    expected: `a list of rules, each one of ${RULE_NAMES.join(', ')}`,
    fits: value => Array.isArray(value) && value.every(rule => RULE_NAMES.includes(rule)),
    found: value => (Array.isArray(value) ? value.map(describeValue).join(', ') : describeValue(value)),
  },
  maxViolationsPerRule: { expected: 'a number of at least 0', fits: value => typeof value === 'number' && value >= 0 },
}

const CHECK_DEFAULTS = Object.freeze({ maxViolationsPerRule: 5 })

/**
 * Checks a history: a record of clients' requests, the answers, and their times. Reports whether the history keeps
 * the session guarantees (Terry et al. 1994) and the other rules in {@link RuleName}. The check knows nothing of routing.
 * Its time and memory grow linearly with the history.
 *
 * Each reported violation is certain, unless a second failover has brought a lost write back.
 * If the history does not prove or rule out a violation, the case is counted as
 * undecided. docs/reference/histories.md lists what the checker cannot detect.
 *
 * Throws `HistoryError` if the history contradicts itself: by a duplicate id, by two writes of the same value to a
 * key, or by values that replaced each other in a circle.
 */
export async function checkHistory(
  records: Iterable<HistoryRecord> | AsyncIterable<HistoryRecord>,
  options: CheckOptions = {},
): Promise<HistoryReport> {
  checkOptions('checkHistory()', options, OPTIONS)
  const history = new History()
  if (Symbol.iterator in records) for (const record of records) history.add(record)
  else for await (const record of records) history.add(record)
  return report(history, options)
}

function report(
  history: History,
  { rules = RULE_NAMES, maxViolationsPerRule = CHECK_DEFAULTS.maxViolationsPerRule }: CheckOptions,
): HistoryReport {
  const findings = checkRules(history, new Findings(rules, maxViolationsPerRule))
  const violationCount = RULE_NAMES.reduce((sum, rule) => sum + findings.tally(rule).violations, 0)
  return {
    ok: violationCount === 0,
    counts: { ...history.counts.get(), sessions: history.sessions.size, keys: history.keys.size },
    lostWrites: findings.lostWrites,
    rules: Object.fromEntries(RULE_NAMES.map(rule => [rule, verdictOf(findings.tally(rule))])) as HistoryReport['rules'],
    violationCount,
    violations: findings.kept.map(violationOf),
  }
}

function checkRules(history: History, findings: Findings): Findings {
  history.build(operation => checkSessionGuarantees(operation, history, findings))
  const isolation = new Isolation(history)
  // One pass over the operations: with millions of them, loading one from memory takes longer than checking it.
  for (const operation of history.operations) {
    checkPromises(operation, history, findings)
    if (!operation.acknowledged) continue
    checkSnapshot(operation, history, findings)
    isolation.check(operation, findings)
    checkLostWrites(operation, history, findings)
  }

  checkLatest(history, findings)
  checkDeclarations(history, findings)
  checkBounds(history, findings)
  return findings
}

function verdictOf({ checked, violations, undecided }: Tally): RuleReport {
  const verdict = violations > 0 ? 'violated' : undecided > 0 ? 'not-decidable' : 'holds'
  return { verdict, checked, violations, undecided }
}

function violationOf(finding: Finding): Violation {
  const { context: _, ...described } = finding
  return { ...described, counterexample: smallestCounterexample(finding, records => shows(records, finding)) }
}

function shows(records: readonly HistoryRecord[], { rule, key, records: [atFault] }: Finding): boolean {
  const history = new History()
  for (const record of records) history.add(record)
  const { kept } = checkRules(history, new Findings([rule], Number.POSITIVE_INFINITY))
  return kept.some(other => other.records[0] === atFault && other.key === key)
}
