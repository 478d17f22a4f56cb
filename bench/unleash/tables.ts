/** Formats a result of `unleash`. */
import { count, percent, table, withRange } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { currentRows, LAGS_MS, labelOf, PHASES, type Phase, type Result, type Row, rowsOf } from './result.js'

type Column = readonly [title: string, cell: (row: Row) => string]

const COLUMNS: readonly Column[] = [
  ["Primary's CPU", ({ primary }) => `${withRange((share: number) => count(share * 100), primary.median, primary)} %`],
  ['Uncorrected, ms/s', row => count(row.primaryCpu)],
  ['Replica reads', row => percent(row.replicaShare)],
  ['Missed writes', row => `${row.missed} of ${row.checked}`],
  ['Errors', row => count(row.errors)],
]

function tableOf(phase: Phase, rows: readonly Row[]): string {
  return table(
    [`With ${lagOf(LAGS_MS[phase])}`, ...COLUMNS.map(([title]) => title)],
    rows.map(row => [labelOf(row), ...COLUMNS.map(([, cell]) => cell(row))]),
  )
}

/** The README's opening figure: the default mode at low lag. Writes that it missed in the spike count too. */
export function savingSentence(result: Result): string {
  const sessions = (phase: Phase) => currentRows(result, phase).find(({ mode }) => mode === 'sessions')!
  const missed = PHASES.reduce((sum, phase) => sum + sessions(phase).missed, 0)
  const saving = `cut the primary's CPU from 100 % to ${percent(sessions('low').primary.median)}`
  const writes = missed === 0 ? 'and every user saw their own writes' : `but users missed ${missed} of their own writes`
  return [
    `We ran Unleash, an open source feature flag server, with one replica and ${lagOf(LAGS_MS.low)}.`,
    `Tidemark's default mode, sessions, **[${saving}](#what-it-saves),** ${writes}.`,
  ].join('\n')
}

/** One table per lag, and the size of the run. */
export function tables({ turns, unleash, rate, rounds, sizes }: Result): string {
  const method = [
    `Unleash ${unleash} at ${rate} requests per second, in ${rounds === 1 ? 'one round' : `${rounds} rounds`}.`,
    `A turn warms up with ${count(sizes.warmUp)} requests, and measures ${count(sizes.low)} at low lag and ${count(sizes.spike)} in the spike.`,
  ]
  return [...PHASES.map(phase => tableOf(phase, rowsOf(turns, phase))), method.join('\n')].join('\n\n')
}
