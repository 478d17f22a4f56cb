/** Formats a result of `unleash`. */
import { count, percent, table, withRange } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { LAGS_MS, labelOf, PHASES, type Phase, type Result, type Row, rowsOf } from './result.ts'

type Column = readonly [title: string, cell: (row: Row) => string]

const COLUMNS: readonly Column[] = [
  ["Primary's CPU", ({ primary }) => `${withRange((share: number) => count(share * 100), primary.median, primary)} %`],
  ['Uncorrected, ms/s', row => count(row.primaryCpu)],
  ['Replica reads', row => percent(row.replicaShare)],
  ['Missed writes', row => `${row.missed} of ${row.checked}`],
  ['Errors', row => count(row.errors)],
]

const roundsOf = (rounds: number) => (rounds === 1 ? 'one round' : `${rounds} rounds`)

function tableOf(phase: Phase, rows: readonly Row[]): string {
  return table(
    [`With ${lagOf(LAGS_MS[phase])}`, ...COLUMNS.map(([title]) => title)],
    rows.map(row => [labelOf(row), ...COLUMNS.map(([, cell]) => cell(row))]),
  )
}

/** One table per lag, and the size of the run. */
export function tables({ turns, unleash, rate, rounds, sizes }: Result): string {
  const method = [
    `Unleash ${unleash} at ${rate} requests per second, in ${roundsOf(rounds)}.`,
    `A turn warms up with ${count(sizes.warmUp)} requests, and measures ${count(sizes.low)} at low lag and ${count(sizes.spike)} in the spike.`,
  ]
  return [...PHASES.map(phase => tableOf(phase, rowsOf(turns, phase))), method.join('\n')].join('\n\n')
}
