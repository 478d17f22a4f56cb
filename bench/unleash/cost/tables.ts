/** Formats a result of `unleash-cost`. */
import { count, percent, table, withRange } from '../../markdown.mjs'
import { lagOf } from '../../relief/tables.mjs'
import { REQUESTS_PER_DECK } from '../mix.js'
import { type Mode, PLAIN } from '../modes.js'
import { LAGS_MS, labelOf } from '../result.js'
import { type Figure, type Result, type Row, rowsOf, sum, TURNS_PER_ROUND } from './result.js'

type Column = readonly [title: string, cell: (row: Row) => string]

const share = (figure: Figure) => `${withRange((value: number) => count(value * 100), figure.overall, figure)} %`
const latency = (figure: Figure | null) => (figure === null ? 'saturated' : withRange(count, figure.overall, figure))

const COSTS: readonly Column[] = [
  ["Primary's CPU", row => share(row.primaryCpu)],
  ["Application's main thread, CPU", row => share(row.mainThreadCpu)],
  ['Median read, ms', row => latency(row.readMs)],
  ['Median write, ms', row => latency(row.writeMs)],
  ['Peak memory, MB', row => count(row.peakMb)],
]
const DETAILS: readonly Column[] = [
  ["Whole process's CPU", row => share(row.appCpu)],
  ['Reads on the primary', row => share(row.readsOnPrimary)],
]

/** The README's summary of what the default mode costs. A saturated machine gives no latency. */
export function costSentence({ series, machine }: Result): string {
  const rowOf = (name: Mode) => rowsOf(series).find(({ mode }) => mode === name)!
  const [plain, sessions] = [rowOf(PLAIN), rowOf('sessions')]
  const cpu = `Sessions cost the application's main thread ${percent(sessions.mainThreadCpu.overall - 1)} more CPU`
  if (plain.readMs === null || sessions.readMs === null) return `${cpu}.`

  const [before, after] = [plain.readMs.overall, sessions.readMs.overall].map(count)
  return `${cpu}. A median GET took ${after} ms instead of ${before}, with the application and all servers sharing ${machine.cores} cores.`
}

/** The table of docs/performance.md. */
export function costs({ series }: Result, columns = COSTS): string {
  return table(
    [`With ${lagOf(LAGS_MS.low)}`, ...columns.map(([title]) => title)],
    rowsOf(series).map(row => [labelOf(row), ...columns.map(([, cell]) => cell(row))]),
  )
}

/** All columns, and the size of the run. */
export function tables(result: Result): string {
  const { series, unleash, rate, rounds, warmUp } = result
  const samples = series.flatMap(each => each.samples)
  const busy = sum(samples, sample => sample.busy) / samples.length
  const missed = sum(samples, sample => sample.missed)
  const errors = sum(samples, sample => sample.errors.length)

  return [
    costs(result, [...COSTS, ...DETAILS]),
    '',
    `Unleash ${unleash} at ${rate} requests per second: ${rounds} × ${TURNS_PER_ROUND * REQUESTS_PER_DECK} requests after a warmup of ${count(warmUp)}.`,
    `The machine was ${percent(busy)} busy. Missed writes: ${missed}. Errors: ${errors}.`,
  ].join('\n')
}
