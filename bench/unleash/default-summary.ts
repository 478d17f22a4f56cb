/** Formats the default's rows of a result of `unleash`, for docs/performance.md. */
import { percent, table } from '../markdown.mjs'
import { median } from '../measure.mjs'
import { lagOf } from '../relief/tables.mjs'
import { DEFAULT, PLAIN } from './modes.ts'
import { currentRows, LAGS_MS, PHASES, type Phase, type Result, type Row, type Sample } from './result.ts'
import { COLUMNS, roundsOf } from './tables.ts'

const samplesOf = ({ turns }: Result): Sample[] => turns.flatMap(turn => PHASES.map(phase => turn[phase]))

function defaultRow(result: Result, phase: Phase): Row {
  const row = currentRows(result, phase).find(({ mode }) => mode === DEFAULT)
  if (row === undefined) throw new Error(`the result lacks the row '${DEFAULT}'. Run unleash with --only default`)
  return row
}

/** One row per lag, and how the figures were measured. */
export function defaultTable(result: Result): string {
  const rows = PHASES.map(phase => [lagOf(LAGS_MS[phase]), ...COLUMNS.map(([, cell]) => cell(defaultRow(result, phase)))])
  return `${table(['The default', ...COLUMNS.map(([title]) => title)], rows)}\n\n${conditions(result)}`
}

/** How far to trust the figures: the plain turns would agree without noise. */
function conditions(result: Result): string {
  const plain = PHASES.flatMap(phase => currentRows(result, phase).filter(({ mode }) => mode === PLAIN))
  const lowest = Math.min(...plain.map(({ primary }) => primary.min))
  const highest = Math.max(...plain.map(({ primary }) => primary.max))
  const busy = median(samplesOf(result).map(sample => sample.busy))

  return [
    `In ${roundsOf(result.rounds)}, the primary's CPU without a replica ranged from ${percent(lowest)} to ${percent(highest)}.`,
    `The machine was ${percent(busy)} busy, including any other programs.`,
  ].join('\n')
}
