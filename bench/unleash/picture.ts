/** Draws a result of `unleash` as SVG. */
import * as Plot from '@observablehq/plot'
import { percent } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { BLUE, GREY, RED, svg } from '../svg.mjs'
import { type Mode, PLAIN, UNCHECKED } from './modes.js'
import { currentRows, LAGS_MS, PHASES, type Phase, type Result, type Row } from './result.js'

const TITLE = "The primary's CPU under Unleash, with one replica. Shorter is better."
const PANELS: Record<Phase, string> = { low: `With ${lagOf(LAGS_MS.low)}`, spike: `In a spike, with ${lagOf(LAGS_MS.spike)}` }
const HEIGHTS = { frame: 66, bar: 34 }
const MAIN_MODES: readonly Mode[] = ['two pools', 'sessions', 'commit wait']

const isTidemark = (mode: Mode) => mode !== PLAIN && mode !== UNCHECKED
const nameOf = (mode: Mode) => (isTidemark(mode) ? `Tidemark: ${mode}` : mode)
const shareOf = (row: Row) => row.primary.median
const barColour = ({ mode, missed }: Row) => (missed > 0 ? RED : isTidemark(mode) ? BLUE : GREY)
const textColour = ({ missed }: Row) => (missed > 0 ? RED : 'currentColor')

/** One panel per lag, with a bar and the missed writes of each mode. */
export function picture(result: Result): string {
  const rows = PHASES.flatMap(phase => currentRows(result, phase))
  const line = { fx: 'phase', y: 'mode' }
  const heading = { fx: (phase: Phase) => phase, dy: -16 }

  return svg(TITLE, {
    height: HEIGHTS.frame + (HEIGHTS.bar * rows.length) / PHASES.length,
    marginLeft: 225,
    marginRight: 15,
    marginBottom: 10,
    fx: { axis: null, domain: PHASES, paddingInner: 0.09 },
    // Leaves room for both texts behind the longest bar.
    x: { axis: null, domain: [0, 1.65 * Math.max(...rows.map(shareOf))] },
    y: { label: null, domain: rows.map(row => row.mode), tickFormat: nameOf, tickSize: 0, padding: 0.25 },
    marks: [
      Plot.text(PHASES, { ...heading, text: (phase: Phase) => PANELS[phase], frameAnchor: 'top-left', fontWeight: 'bold' }),
      Plot.text(PHASES, { ...heading, text: () => 'missed writes', frameAnchor: 'top-right' }),
      Plot.barX(rows, { ...line, x: shareOf, fill: barColour }),
      Plot.text(rows, {
        ...line,
        x: shareOf,
        text: row => percent(shareOf(row)),
        textAnchor: 'start',
        dx: 5,
        fontWeight: 'bold',
      }),
      Plot.text(rows, { ...line, text: row => `${row.missed} of ${row.checked}`, fill: textColour, frameAnchor: 'right' }),
      Plot.ruleX([0]),
    ],
  })
}

/** The chart in Markdown. Its alternative text has the figures of the main modes. */
export function image(result: Result, path: string): string {
  const figures = (phase: Phase) =>
    currentRows(result, phase)
      .filter(({ mode }) => MAIN_MODES.includes(mode))
      .map(row => `${row.mode} ${percent(shareOf(row))}`)
  const panels = PHASES.map(phase => `${PANELS[phase]}: ${figures(phase).join(', ')}.`)
  return `![The primary's CPU. ${panels.join(' ')}](${path})`
}
