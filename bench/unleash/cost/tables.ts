/** Formats a result of `unleash-cost`. */
import { count, milliseconds, percent, ratio, table } from '../../markdown.mjs'
import { lagOf } from '../../relief/tables.mjs'
import { unsaturatedMs } from '../../saturation.mjs'
import { LAGS_MS } from '../result.ts'
import { type MainThread, mainThreadOf, pollingOf, primaryShareOf, replicaShareOf, sum } from './figures.ts'
import { type Result, type RowName, rowLabel, type Series, type SharedSeries } from './result.ts'

type Column<S = Series> = readonly [title: string, cell: (own: S, all: readonly S[]) => string]
type Filter = (name: RowName) => boolean

export const isCurrent: Filter = ({ baseline }) => baseline === undefined

const withError = (figure: MainThread) => ratio(figure.ratio) + (figure.error ? ` ± ${ratio(figure.error)}` : '')
const samplesOf = ({ moderate, full, alone }: Series) => [...moderate, ...full, alone]
const missedBy = (own: Series) => sum(samplesOf(own).map(({ missed }) => missed))

const ratioColumns = (rate: number): Column<SharedSeries>[] => [
  [`At ${rate} requests/s`, (own, all) => withError(mainThreadOf(own, all, 'moderate'))],
  ['At full speed', (own, all) => withError(mainThreadOf(own, all, 'full'))],
]
const MAIN_THREAD_MS: Column<SharedSeries> = [
  'Main thread, ms',
  (own, all) => milliseconds(mainThreadOf(own, all, 'moderate').msPerRequest),
]
const POLLING: Column<SharedSeries> = ['Polling, ms/s', (own, all) => milliseconds(pollingOf(own, all))]
const PRIMARY_SHARE: Column = ["Primary's CPU", (own, all) => percent(primaryShareOf(own, all))]
const PRIMARY_MS: Column = ['Primary, ms', ({ alone }) => milliseconds(alone.primaryMs)]
const MEMORY: Column = ['Peak memory, MB', ({ alone }) => count(alone.peakMb)]
const LATENCY: readonly Column[] = [
  ['Median read, ms', ({ moderate }) => milliseconds(unsaturatedMs(moderate, 'readMs'))],
  ['Median write, ms', ({ moderate }) => milliseconds(unsaturatedMs(moderate, 'writeMs'))],
]
const OUTCOMES: readonly Column[] = [
  ['Replica reads', own => percent(replicaShareOf(own, 'moderate'))],
  ['The same at full speed', own => percent(replicaShareOf(own, 'full'))],
  ['Missed writes', own => count(missedBy(own))],
  ['Errors', own => count(sum(samplesOf(own).map(({ errors }) => errors.length)))],
]
const ALONE: readonly Column[] = [
  PRIMARY_SHARE,
  PRIMARY_MS,
  ['Other threads, ms', ({ alone }) => milliseconds(alone.otherThreadsMs)],
  MEMORY,
]

export function mainThreadTable(series: readonly SharedSeries[], rate: number, isShown?: Filter): string {
  return tableOf("Main thread's CPU", series, [...ratioColumns(rate), MAIN_THREAD_MS, POLLING], isShown)
}

/** The summary of docs/performance.md. */
export function costs(result: Result): string {
  const { series, rate } = result
  return [
    tableOf("Main thread's CPU", series, ratioColumns(rate), isCurrent),
    tableOf(`At ${rate} requests/s`, series, [PRIMARY_SHARE, PRIMARY_MS, MAIN_THREAD_MS, ...LATENCY, MEMORY], isCurrent),
    legend(result),
  ].join('\n\n')
}

/** All columns, and the size of the run. */
export function tables(result: Result, isShown?: Filter): string {
  const { series, unleash, rate, sizes } = result
  const size = [
    `Unleash ${unleash}. The shared process had ${series.length} variants, and each warmed up with ${count(sizes.warmUp)} requests.`,
    `Each separate process served ${count(sizes.alone.requests)} requests after a warmup of ${count(sizes.alone.warmUp)}.`,
  ]

  return [
    mainThreadTable(series, rate, isShown),
    tableOf(`With ${lagOf(LAGS_MS.low)}`, series, [...LATENCY, ...OUTCOMES], isShown),
    tableOf('In separate processes', series, ALONE, isShown),
    legend(result),
    size.join('\n'),
  ].join('\n\n')
}

function tableOf<S extends RowName>(title: string, all: readonly S[], columns: readonly Column<S>[], isShown?: Filter): string {
  return table(
    [title, ...columns.map(([heading]) => heading)],
    all.filter(own => isShown?.(own) ?? true).map(own => [rowLabel(own), ...columns.map(([, cell]) => cell(own, all))]),
  )
}

function legend({ series }: Result): string {
  const { moderate, full } = series[0]!
  return [
    `Ratios are relative to plain Knex and include polling, ± one standard error of ${moderate.length} rounds (${full.length} at full speed).`,
    'The milliseconds of the primary and of threads are CPU time per request. The control repeats the first row, so its difference is noise.',
    "Unlike the milliseconds, the percentage of the primary's CPU is corrected for the machine's speed during each run.",
  ].join('\n')
}
