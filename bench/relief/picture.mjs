// Draws a result of `relief` as SVG.
import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import { distinct, percent } from '../markdown.mjs'
import { HEADLINE, labelOf, lagOf, OTHERS } from './tables.mjs'

const TITLE = "The primary's CPU under the same load. Shorter is better."
const [GREY, BLUE, RED] = ['#8a949b', '#0b6e8f', '#c2255c']

const colourOf = ({ option, missed }) => (missed > 0 ? RED : OTHERS.includes(option) ? GREY : BLUE)
const textOf = ({ primaryToPlain, missed }) => `${percent(primaryToPlain)}${missed > 0 ? ', misses writes' : ''}`

/** One panel for each lag, and one bar for each way. */
export function picture({ rows }) {
  const data = rows.filter(({ option }) => HEADLINE.includes(option))
  const bar = { fx: 'lagMs', x: 'primaryToPlain', y: 'option' }
  const figure = Plot.plot({
    document: parseHTML('<html><body></body></html>').document,
    style: { background: 'white', color: '#14232b', fontSize: '13px' },
    width: 900,
    height: 250,
    marginTop: 62,
    marginLeft: 205,
    marginRight: 10,
    marginBottom: 10,
    fx: { axis: null, domain: distinct(data, 'lagMs'), padding: 0.03 },
    // Leaves room for the text behind the longest bar.
    x: { axis: null, domain: [0, 1.5 * Math.max(...data.map(row => row.primaryToPlain))] },
    y: { label: null, domain: HEADLINE, tickFormat: labelOf, tickSize: 0, padding: 0.25 },
    marks: [
      Plot.text([TITLE], { facet: 'super', frameAnchor: 'top-left', dy: -52, fontSize: 15, fontWeight: 'bold' }),
      Plot.text(distinct(data, 'lagMs'), { fx: ms => ms, text: lagOf, frameAnchor: 'top-left', dy: -16, fontWeight: 'bold' }),
      Plot.barX(data, { ...bar, fill: colourOf }),
      Plot.text(data, { ...bar, text: textOf, fill: row => (row.missed > 0 ? RED : 'currentColor'), textAnchor: 'start', dx: 5 }),
      Plot.ruleX([0]),
    ],
  })
  figure.setAttribute('xmlns', 'http://www.w3.org/2000/svg')
  figure.setAttribute('role', 'img')
  figure.setAttribute('aria-label', TITLE)
  return figure.outerHTML
}
