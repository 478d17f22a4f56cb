/** Describes the result of a run. */
import { duration } from '../../src/cli/format.ts'
import { type Cell, table } from '../../src/cli/table.ts'
import type { Paint } from '../../src/cli/terminal.ts'
import { describeViolation, type HistoryReport } from '../../src/testing/index.ts'
import type { Evaluation } from './verdict.ts'

export function describe(evaluation: Evaluation, deadlineMs: number, paint: Paint): string[] {
  const { verdict, byDevice, byUser } = evaluation
  const { ops, faults, violations, lostReported, lostUnreported, worstStallMs } = verdict
  const count = (number: number, isBad = number > 0): Cell => ({ text: String(number), style: isBad ? 'red' : 'green' })
  const { ok, failed, unknown } = byDevice.counts
  const losses: Cell[][] =
    verdict.lostWithoutToken === undefined
      ? [
          ['lost writes, reported', String(lostReported)],
          ['lost writes, unreported', count(lostUnreported)],
        ]
      : [['lost writes (no token, so no report)', String(verdict.lostWithoutToken)]]
  const rows: Cell[][] = [
    ['requests', String(ops)],
    ['  answered', String(ok)],
    ['  refused or failed', String(failed)],
    ['  without an answer', String(unknown)],
    ['fenced reads on replicas', count(verdict.replicaReads, verdict.replicaReads === 0)],
    ['  with commit wait', count(evaluation.withCommitWait, evaluation.withCommitWait === 0)],
    ['writes that skipped a replica', String(verdict.skippedReplica)],
    ...Object.entries(faults).map(([kind, times]): Cell[] => [`fault: ${kind}`, times === 0 ? count(0, true) : String(times)]),
    ['violations', count(violations)],
    ...losses,
    ['worst stall', { text: duration(worstStallMs), style: worstStallMs > deadlineMs ? 'red' : 'green' }],
    ['  deadline', duration(deadlineMs)],
  ]
  return [
    ...table([{ title: '' }, { title: '', align: 'right' }], rows, paint).slice(1),
    '',
    ...rulesOf(byDevice, byUser, paint),
    ...describeViolations(evaluation),
  ]
}

/** The first violations of each rule, with their counterexamples, as the checker describes them. */
export function describeViolations({ byDevice, byUser }: Evaluation): string[] {
  return [...byDevice.violations, ...byUser.violations].flatMap(violation => ['', ...describeViolation(violation)])
}

/** The number of cases for each rule, once with devices as sessions and once with users. */
function rulesOf(byDevice: HistoryReport, byUser: HistoryReport, paint: Paint): string[] {
  const rules = Object.keys(byDevice.rules) as (keyof HistoryReport['rules'])[]
  const rows = rules
    .map(rule => [rule, byDevice.rules[rule], byUser.rules[rule]] as const)
    .filter(([, devices, users]) => devices.checked + users.checked > 0)
    .map(([rule, devices, users]): Cell[] => [
      rule,
      String(devices.checked),
      String(users.checked),
      String(devices.undecided + users.undecided),
      { text: String(devices.violations + users.violations), style: devices.violations + users.violations > 0 ? 'red' : 'green' },
    ])
  const columns = ['rule', 'by device', 'by user', 'undecided', 'violations']
  return table(
    columns.map((title, i) => ({ title, align: i === 0 ? 'left' : 'right' })),
    rows,
    paint,
  )
}
