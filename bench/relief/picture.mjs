// Draws a result of `relief` as SVG.
import * as Plot from '@observablehq/plot'
import { distinct, percent } from '../markdown.mjs'
import { BLUE, GREY, RED, svg } from '../svg.mjs'
import { labelOf, lagOf, MAIN_LAG_MS, OTHERS, PICTURED } from './tables.mjs'

const TITLE = "The primary's load with the same traffic. Shorter is better."

const colourOf = ({ option, missed }) => (missed > 0 ? RED : OTHERS.includes(option) ? GREY : BLUE)
const flawOf = ({ missed, writeMs }) =>
  missed > 0 ? ', misses writes' : writeMs >= 1_000 ? `, a write takes ${Math.round(writeMs / 1_000)} s` : ''
const shareOf = row => (row.lagMs === MAIN_LAG_MS ? row.primaryToPlain : 1 - row.replicaShare)
const panelOf = lagMs => `${lagMs === MAIN_LAG_MS ? "The primary's CPU" : 'Reads on the primary'}, with ${lagOf(lagMs)}`
const textOf = row => `${percent(shareOf(row))}${flawOf(row)}`

/** One panel for each lag, and one bar for each way. */
export function picture({ rows }) {
  const data = rows.filter(({ option }) => PICTURED.includes(option))
  const bar = { fx: 'lagMs', x: shareOf, y: 'option' }
  return svg(TITLE, {
    height: 280,
    marginLeft: 205,
    marginRight: 10,
    marginBottom: 10,
    fx: { axis: null, domain: distinct(data, 'lagMs'), padding: 0.03 },
    // Leaves room for the text behind the longest bar.
    x: { axis: null, domain: [0, 1.5 * Math.max(...data.map(shareOf))] },
    y: { label: null, domain: PICTURED, tickFormat: labelOf, tickSize: 0, padding: 0.25 },
    marks: [
      Plot.text(distinct(data, 'lagMs'), { fx: ms => ms, text: panelOf, frameAnchor: 'top-left', dy: -16, fontWeight: 'bold' }),
      Plot.barX(data, { ...bar, fill: colourOf }),
      Plot.text(data, { ...bar, text: textOf, fill: row => (row.missed > 0 ? RED : 'currentColor'), textAnchor: 'start', dx: 5 }),
      Plot.ruleX([0]),
    ],
  })
}
