import { type Cell, table } from '../../src/cli/table.ts'
import { type Paint, printable } from '../../src/cli/terminal.ts'
import { type FuzzReport, replayCommand, type Totals } from './fuzz.ts'

const COLUMNS = [
  { title: 'target' },
  ...['cases', 'accepted', 'crashes', 'waits'].map(title => ({ title, align: 'right' as const })),
]

/** Describes a report: a row for each target, its answers, and each failure with the command that repeats it. */
export function describeReport(report: FuzzReport, paint: Paint): string[] {
  const rows = [...report.targets.map(target => row(target.name, target)), row('all', report)]
  return [
    ...table(COLUMNS, rows, paint),
    '',
    ...report.targets.map(({ name, seen }) => paint('dim', `${name}: ${described(seen)}`)),
    ...report.skipped.map(name =>
      paint('yellow', `${name} was skipped: a program that it needs is missing. Run: npm run setup:servers`),
    ),
    ...report.failures.flatMap(failure => [
      '',
      paint('red', `${failure.target}: ${failure.kind}`),
      ...failure.message.split('\n').map(line => `  ${printable(line)}`),
      `  input: ${printable(failure.input)}`,
      `  again: ${replayCommand(failure)}`,
    ]),
    '',
    paint('dim', `seed ${report.seed}, ${report.seconds} s`),
  ]
}

function row(name: string, { cases, accepted, crashes, waits }: Totals): Cell[] {
  const bad = [accepted, crashes, waits].map((count): Cell => ({ text: String(count), style: count > 0 ? 'red' : 'green' }))
  return [name, String(cases), ...bad]
}

function described(seen: Readonly<Record<string, number>>): string {
  return Object.entries(seen)
    .map(([what, count]) => `${what} ${count}`)
    .join(', ')
}
