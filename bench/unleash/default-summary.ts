/** Formats the default's rows of a result of `unleash`, for the README and docs/performance.md. */
import { percent, table } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { DEFAULT, PLAIN } from './modes.js'
import { currentRows, LAGS_MS, PHASES, type Phase, type Result, type Row } from './result.js'
import { COLUMNS, roundsOf } from './tables.js'

function defaultRow(result: Result, phase: Phase): Row {
  const row = currentRows(result, phase).find(({ mode }) => mode === DEFAULT)
  if (row === undefined) throw new Error(`the result lacks the row '${DEFAULT}'. Run unleash with --only default`)
  return row
}

/** The README's sentence. It also gives the spike, where the default saves nothing, and admits a missed write. */
export function defaultSentence(result: Result): string {
  const cpuAt = (phase: Phase) => `${percent(defaultRow(result, phase).primary.median)} at ${lagOf(LAGS_MS[phase])}`
  const missed = PHASES.reduce((sum, phase) => sum + defaultRow(result, phase).missed, 0)
  const writes = missed === 0 ? '' : ` Users missed ${missed} of their own writes.`

  return [
    'In [our benchmark](docs/performance.md#the-default) of Unleash, an open source feature flag server, with one replica and the default guarantee,',
    `**the primary's CPU was ${cpuAt('minimal')}, and ${cpuAt('low')},** compared with using no replica. It was ${cpuAt('spike')}.${writes}`,
  ].join('\n')
}

/** One row per lag, and how the figures were measured. */
export function defaultTable(result: Result): string {
  const rows = PHASES.map(phase => [lagOf(LAGS_MS[phase]), ...COLUMNS.map(([, cell]) => cell(defaultRow(result, phase)))])
  return `${table(['The default', ...COLUMNS.map(([title]) => title)], rows)}\n\n${conditions(result)}`
}

/** How far to trust the figures: the plain turns would agree without noise. */
export function conditions(result: Result): string {
  const plain = PHASES.flatMap(phase => currentRows(result, phase).filter(({ mode }) => mode === PLAIN))
  const lowest = Math.min(...plain.map(({ primary }) => primary.min))
  const highest = Math.max(...plain.map(({ primary }) => primary.max))
  const busy = result.turns.flatMap(turn => PHASES.map(phase => turn[phase].busy))

  return [
    `The figures come from ${roundsOf(result.rounds)}, in which the turns without a replica measured ${percent(lowest)} to ${percent(highest)}.`,
    `The machine was ${percent(Math.min(...busy))} to ${percent(Math.max(...busy))} busy, including any other programs.`,
  ].join('\n')
}
