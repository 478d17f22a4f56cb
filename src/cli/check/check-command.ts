import { readLines } from '../../testing/history/read-history.ts'
import { RULE_NAMES } from '../../testing/history/rules.ts'
import { checkHistory, describeViolation, HistoryError, type HistoryRecord, type HistoryReport } from '../../testing/index.ts'
import { type Command, EXIT, parse } from '../command.ts'
import { UsageError } from '../errors.ts'
import { table } from '../table.ts'
import type { Paint, Style, Terminal } from '../terminal.ts'

const HELP = `Checks a history of reads and writes: which guarantees hold, and which records show a violation.

Usage: tidemark check FILE… [options]

Each file has one JSON object per line; docs/reference/histories.md describes the format. Several files count as one history.
Blank lines are skipped. '-' is standard input.

Options:
      --json  Print the report as one JSON object
  -h, --help  Show this help

Exit codes: 0 no violations, 1 violations, 2 a file cannot be read or is malformed, or there is nothing to check.`

const NOTHING_TO_CHECK = 'inconclusive: the history has nothing to check. Check that reads and writes were recorded.'

export const checkCommand: Command = {
  name: 'check',
  summary: 'Check a history of reads and writes, recorded from any system',
  help: HELP,
  async run(args, terminal) {
    const { values, positionals: files } = parse(args, { json: { type: 'boolean' } } as const)
    if (files.length === 0) throw new UsageError("Expected the files of the history, or '-' for standard input")

    let report: HistoryReport
    try {
      report = await checkFiles(files)
    } catch (error) {
      if (!(error instanceof HistoryError)) throw error
      terminal.fail(`tidemark check: ${error.message}`)
      return EXIT.UNUSABLE
    }

    // A recorder that wrote nothing must not pass for a system without violations.
    const inconclusive = report.ok && RULE_NAMES.every(rule => report.rules[rule].checked === 0)
    if (values.json === true) terminal.print(JSON.stringify({ ...report, inconclusive }, null, 2))
    else if (inconclusive) terminal.fail(`tidemark check: ${NOTHING_TO_CHECK}`)
    else print(report, terminal)

    if (inconclusive) return EXIT.INCONCLUSIVE
    return report.ok ? EXIT.OK : EXIT.FAILED
  },
}

/**
 * Checks all files as one history of reads and writes. If two records contradict each other, the error names the file
 * and line of the second.
 */
async function checkFiles(files: readonly string[]): Promise<HistoryReport> {
  let place = ''
  const records = async function* (): AsyncGenerator<HistoryRecord> {
    for (const file of files) {
      for await (const { record, line } of readLines(file === '-' ? process.stdin : file)) {
        place = `${file}:${line}`
        yield record
      }
    }
  }

  try {
    return await checkHistory(records())
  } catch (error) {
    if (!(error instanceof HistoryError) || !error.message.startsWith('record ')) throw error
    throw new HistoryError(place, error.record, error.problem, { cause: error })
  }
}

const MARKS: Readonly<Record<string, readonly [string, Style]>> = {
  holds: ['holds', 'green'],
  violated: ['VIOLATED', 'red'],
  'not-decidable': ['not decidable', 'yellow'],
}

function print(report: HistoryReport, terminal: Terminal): void {
  const { counts, lostWrites, violations, violationCount } = report
  terminal.print(
    `${counts.operations} operations (${counts.reads} with reads, ${counts.writes} with writes) of ${counts.sessions} sessions ` +
      `on ${counts.keys} keys; ${counts.failed} failed, ${counts.unknown} without a response`,
    ...(lostWrites.total === 0
      ? []
      : [`${lostWrites.total} acknowledged writes lost: ${lostWrites.reported} reported, ${lostWrites.unreported} not`]),
    '',
    ...verdicts(report, terminal.paint),
  )

  for (const violation of violations) {
    const [title, ...lines] = describeViolation(violation)
    terminal.print('', terminal.paint('red', title!), ...lines)
  }

  if (violationCount > violations.length) terminal.print('', `… and ${violationCount - violations.length} more violations.`)
}

function verdicts({ rules }: HistoryReport, paint: Paint): string[] {
  const columns = [
    { title: 'rule' },
    { title: 'verdict' },
    { title: 'judged', align: 'right' },
    { title: 'violations', align: 'right' },
    { title: 'undecided', align: 'right' },
  ] as const

  const rows = RULE_NAMES.map(rule => {
    const { verdict, checked, violations, undecided } = rules[rule]
    const [text, style] = checked === 0 ? (['nothing to check', 'dim'] as const) : MARKS[verdict]!
    return [rule, { text, style }, String(checked), String(violations), String(undecided)]
  })

  return table(columns, rows, paint)
}
