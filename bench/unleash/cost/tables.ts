/** Formats a result of `unleash-cost`. */
import { count, percent, table, withRange } from '../../markdown.mjs'
import { lagOf } from '../../relief/tables.mjs'
import { REQUESTS_PER_DECK } from '../mix.js'
import { PLAIN, UNCHECKED } from '../modes.js'
import { LAGS_MS } from '../result.js'
import { type Figure, type Result, type Row, rowsOf, sum } from './result.js'

type Column = readonly [title: string, cell: (row: Row) => string]

const share = (figure: Figure) => `${withRange((value: number) => count(value * 100), figure.median, figure)} %`
const whole = (figure: Figure | null) => (figure === null ? 'saturated' : withRange(count, figure.median, figure))
const tenths = (value: number) => (Math.round(value * 10) / 10).toFixed(1)

/** A difference can be negative, and a dash before a minus sign is hard to read. */
function ms({ median, min, max }: Figure, unit = ''): string {
  const range = min === max ? '' : ` (${tenths(min)} to ${tenths(max)})`
  return `${tenths(median)}${unit}${range}`
}

const TRADE: readonly Column[] = [
  ['The primary saves, ms', row => ms(row.primarySavesMs)],
  ['The application pays, ms', row => ms(row.appPaysMs)],
]
const MAIN_THREAD: Column = ["Application's main thread, CPU", row => share(row.mainThreadCpu)]
const CPU: readonly Column[] = [
  ["Primary's CPU, ms per request", row => ms(row.primaryMs)],
  ["Application's CPU, ms per request", row => ms(row.appMs)],
  ["Primary's CPU", row => share(row.primaryCpu)],
  ["Application's CPU", row => share(row.appCpu)],
]
const LATENCY_AND_MEMORY: readonly Column[] = [
  ['Median read, ms', row => whole(row.readMs)],
  ['Median write, ms', row => whole(row.writeMs)],
  ['Peak memory, MB', row => whole(row.peakMb)],
]
const COUNTS: readonly Column[] = [
  ['Reads on the primary', row => share(row.readsOnPrimary)],
  ['Missed writes', row => count(row.missed)],
  ['Errors', row => count(row.errors)],
]

const named = (rows: readonly Row[], label: string) => rows.find(row => row.label === label)!

/** The README's summary of what the default mode costs. A saturated machine gives no latency. */
export function costSentence({ series, machine, processes }: Result): string {
  const rows = rowsOf(series)
  const [plain, sessions] = [named(rows, PLAIN), named(rows, 'sessions')]
  const { median, min, max } = sessions.mainThreadCpu
  const cpu = [
    `Per request, the primary saved ${ms(sessions.primarySavesMs, ' ms')} of CPU, and the application paid ${ms(sessions.appPaysMs, ' ms')}.`,
    `Its main thread needed ${percent(median - 1)} more (${count((min - 1) * 100)} to ${percent(max - 1)}). These are the medians and ranges of ${processes} processes.`,
  ].join('\n')
  if (plain.readMs === null || sessions.readMs === null) return cpu

  const [before, after] = [plain.readMs.median, sessions.readMs.median].map(count)
  return `${cpu}\nA median GET took ${after} ms instead of ${before}, with the application and all servers sharing ${machine.cores} cores.`
}

/** The summary of docs/performance.md. */
export function costs(result: Result): string {
  return [tableOf(result, [...TRADE, MAIN_THREAD, ...LATENCY_AND_MEMORY]), legend(result), twoPoolsSentence(result)].join('\n\n')
}

/** All columns, and the size of the run. */
export function tables(result: Result): string {
  const { series, unleash, rate, warmUp } = result
  const samples = series.flatMap(each => each.samples)
  const busy = sum(samples, sample => sample.busy) / samples.length
  const requests = series[0]!.samples.length * REQUESTS_PER_DECK
  const size = `Each process served ${count(requests)} requests after a warmup of ${count(warmUp)}.`

  return [
    tableOf(result, [...TRADE, ...CPU, MAIN_THREAD]),
    tableOf(result, [...LATENCY_AND_MEMORY, ...COUNTS]),
    legend(result),
    twoPoolsSentence(result),
    `Unleash ${unleash} at ${rate} requests per second. ${size}\nThe machine was ${percent(busy)} busy.`,
  ].join('\n\n')
}

function tableOf({ series }: Result, columns: readonly Column[]): string {
  return table(
    [`With ${lagOf(LAGS_MS.low)}`, ...columns.map(([title]) => title)],
    rowsOf(series).map(row => [row.label, ...columns.map(([, cell]) => cell(row))]),
  )
}

function legend({ processes }: Result): string {
  return [
    `Each figure is the median of ${processes === 1 ? 'one process' : `${processes} processes`}, with their range. What the primary saves and the application pays is CPU time`,
    'per request, compared with the first row. The control repeats that row, so its difference is noise.',
  ].join('\n')
}

/** A team with two pools already has the unchecked split, so that is what it compares with. */
function twoPoolsSentence({ series }: Result): string {
  const { primarySavesMs: saves, appPaysMs } = named(rowsOf(series, UNCHECKED), 'two pools')
  const primaryPaysMs = { median: -saves.median, min: -saves.max, max: -saves.min }
  return [
    'If you already read from a replica, compare two pools with the unchecked row.',
    `They add ${ms(primaryPaysMs)} ms of CPU per request on the primary, and ${ms(appPaysMs)} ms in the application.`,
  ].join('\n')
}
