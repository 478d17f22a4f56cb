/** Formats a result of `unleash`. */
import { count, percent, table, withRange } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { UNCHECKED } from './modes.js'
import { currentRows, LAGS_MS, labelOf, PHASES, type Phase, type Result, type Row, rowsOf } from './result.js'

type Column = readonly [title: string, cell: (row: Row) => string]

const latency = (ms: number | null) => (ms === null ? 'saturated' : count(ms))

const COSTS: readonly Column[] = [
  ["Application's CPU", row => percent(row.app)],
  ['Median read, ms', row => latency(row.readMs)],
  ['Median write, ms', row => latency(row.writeMs)],
]
const ALL: readonly Column[] = [
  ["Primary's CPU", ({ primary }) => `${withRange((share: number) => count(share * 100), primary.median, primary)} %`],
  ['Uncorrected, ms/s', row => count(row.primaryCpu)],
  ['Replica reads', row => percent(row.replicaShare)],
  ...COSTS,
  ['Missed writes', row => `${row.missed} of ${row.checked}`],
  ['Errors', row => count(row.errors)],
]

function tableOf(phase: Phase, rows: readonly Row[], columns: readonly Column[]): string {
  return table(
    [`With ${lagOf(LAGS_MS[phase])}`, ...columns.map(([title]) => title)],
    rows.map(row => [labelOf(row), ...columns.map(([, cell]) => cell(row))]),
  )
}

/** One table per lag, and the size of the run. */
export function tables({ turns, unleash, rate, rounds, sizes }: Result): string {
  const method = [
    `Unleash ${unleash} at ${rate} requests per second, in ${rounds === 1 ? 'one round' : `${rounds} rounds`}.`,
    `A turn warms up with ${count(sizes.warmUp)} requests, and measures ${count(sizes.low)} at low lag and ${count(sizes.spike)} in the spike.`,
  ]
  return [...PHASES.map(phase => tableOf(phase, rowsOf(turns, phase), ALL)), method.join('\n')].join('\n\n')
}

/** The README's table, which stands below the chart. */
export function costs(result: Result): string {
  const rows = currentRows(result, 'low').filter(({ mode }) => mode !== UNCHECKED)
  return tableOf('low', rows, COSTS)
}
