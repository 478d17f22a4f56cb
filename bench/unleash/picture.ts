/** Draws a result of `unleash` as SVG. */
import * as Plot from '@observablehq/plot'
import { percent } from '../markdown.mjs'
import { lagOf } from '../relief/tables.mjs'
import { BLUE, GREY, RED, svg } from '../svg.mjs'
import { DEFAULT, type Mode, UNCHECKED } from './modes.ts'
import { currentRows, LAGS_MS, type Result, type Row } from './result.ts'

const TITLE = "The primary's CPU under Unleash. The dashed line is its CPU without a replica."
/** The tables also have the lowest lag. */
const PHASES = ['low', 'spike'] as const
type Phase = (typeof PHASES)[number]
const PANELS: Record<Phase, string> = { low: `With ${lagOf(LAGS_MS.low)}`, spike: `In a spike, with ${lagOf(LAGS_MS.spike)}` }
const HEIGHTS = { frame: 66, bar: 34 }
/** In the order of the bars: the control, and then the default mode first. The tables have the other rows. */
const SHOWN_MODES: readonly Mode[] = [UNCHECKED, DEFAULT, 'sessions', 'two pools', 'commit wait']

const isTidemark = (mode: Mode) => mode !== UNCHECKED
const nameOf = (mode: Mode) => (isTidemark(mode) ? `Tidemark: ${mode}` : mode)
const shareOf = (row: Row) => row.primary.median
const barColour = ({ mode, missed }: Row) => (missed > 0 ? RED : isTidemark(mode) ? BLUE : GREY)
const textColour = ({ missed }: Row) => (missed > 0 ? RED : 'currentColor')

function shownRows(result: Result, phase: Phase): Row[] {
  const rows = currentRows(result, phase)
  return SHOWN_MODES.flatMap(mode => rows.filter(row => row.mode === mode))
}

/** One panel per lag, with a bar and the missed writes of each mode. */
export function picture(result: Result): string {
  const rows = PHASES.flatMap(phase => shownRows(result, phase))
  const line = { fx: 'phase', y: 'mode' }
  const heading = { fx: (phase: Phase) => phase, dy: -16 }

  return svg(TITLE, {
    height: HEIGHTS.frame + (HEIGHTS.bar * rows.length) / PHASES.length,
    marginLeft: 175,
    marginRight: 15,
    marginBottom: 10,
    fx: { axis: null, domain: PHASES, paddingInner: 0.09 },
    // Leaves room for both texts behind the longest bar.
    x: { axis: null, domain: [0, 1.65 * Math.max(1, ...rows.map(shareOf))] },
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
      Plot.ruleX([1], { stroke: GREY, strokeDasharray: '4 3' }),
    ],
  })
}

/** The chart in Markdown. Its alternative text has the figures of Tidemark's modes. */
export function image(result: Result, path: string): string {
  const figures = (phase: Phase) =>
    shownRows(result, phase)
      .filter(({ mode }) => isTidemark(mode))
      .map(row => `${row.mode} ${percent(shareOf(row))}`)
  const panels = PHASES.map(phase => `${PANELS[phase]}: ${figures(phase).join(', ')}.`)
  return `![The primary's CPU. ${panels.join(' ')}](${path})`
}
