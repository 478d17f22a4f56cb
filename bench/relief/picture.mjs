// Draws a result of `relief` as SVG.
import * as Plot from '@observablehq/plot'
import { distinct, percent } from '../markdown.mjs'
import { BLUE, GREY, RED, svg } from '../svg.mjs'
import { labelOf, lagOf, OTHERS, PICTURED } from './tables.mjs'

const TITLE = "The primary's CPU under the same load. Shorter is better."

const colourOf = ({ option, missed }) => (missed > 0 ? RED : OTHERS.includes(option) ? GREY : BLUE)
const flawOf = ({ missed, writeMs }) =>
  missed > 0 ? ', misses writes' : writeMs >= 1_000 ? `, a write takes ${Math.round(writeMs / 1_000)} s` : ''
const textOf = row => `${percent(row.primaryToPlain)}${flawOf(row)}`

/** One panel for each lag, and one bar for each way. */
export function picture({ rows }) {
  const data = rows.filter(({ option }) => PICTURED.includes(option))
  const bar = { fx: 'lagMs', x: 'primaryToPlain', y: 'option' }
  return svg(TITLE, {
    height: 280,
    marginLeft: 205,
    marginRight: 10,
    marginBottom: 10,
    fx: { axis: null, domain: distinct(data, 'lagMs'), padding: 0.03 },
    // Leaves room for the text behind the longest bar.
    x: { axis: null, domain: [0, 1.5 * Math.max(...data.map(row => row.primaryToPlain))] },
    y: { label: null, domain: PICTURED, tickFormat: labelOf, tickSize: 0, padding: 0.25 },
    marks: [
      Plot.text(distinct(data, 'lagMs'), { fx: ms => ms, text: lagOf, frameAnchor: 'top-left', dy: -16, fontWeight: 'bold' }),
      Plot.barX(data, { ...bar, fill: colourOf }),
      Plot.text(data, { ...bar, text: textOf, fill: row => (row.missed > 0 ? RED : 'currentColor'), textAnchor: 'start', dx: 5 }),
      Plot.ruleX([0]),
    ],
  })
}
