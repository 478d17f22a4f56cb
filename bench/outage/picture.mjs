// Draws a result of `outage` as SVG.
import * as Plot from '@observablehq/plot'
import { count, distinct } from '../markdown.mjs'
import { labelOf, OTHERS } from '../relief/tables.mjs'
import { BLUE, GREY, RED, svg } from '../svg.mjs'

const TITLE = 'The time of a write while one of two replicas fails. Lower is better.'
const TICKS = { 1: '1 ms', 100: '100 ms', 10000: '10 s' }

/** One panel for each way. A step of a saturated machine has no dot. */
export function picture({ rows, stepMs }) {
  const secondOf = step => (step * stepMs) / 1_000
  const data = rows.flatMap(({ option, steps }) => steps.map((step, i) => ({ ...step, option, second: secondOf(i + 0.5) })))
  const names = rows[0].steps.map(({ phase }) => phase)
  const phases = rows[0].phases.map(({ name }) => ({
    name,
    from: secondOf(names.indexOf(name)),
    to: secondOf(names.lastIndexOf(name) + 1),
  }))
  const faults = phases.filter((_, i) => i % 2 === 1)
  const point = { fy: 'option', x: 'second', y: 'writeMs' }
  const label = { fy: 'option', frameAnchor: 'left', textAnchor: 'end', dx: -12 }
  const colourOf = ({ option }) => (OTHERS.includes(option) ? GREY : BLUE)
  return svg(TITLE, {
    height: 100 + 80 * rows.length,
    marginLeft: 250,
    marginRight: 60,
    marginBottom: 38,
    fy: { axis: null, domain: distinct(rows, 'option'), paddingInner: 0.16, paddingOuter: 0 },
    x: { label: 'seconds', labelArrow: false, domain: [0, phases.at(-1).to] },
    y: {
      type: 'log',
      axis: 'right',
      label: null,
      domain: [0.3, 20_000],
      ticks: Object.keys(TICKS).map(Number),
      tickFormat: ms => TICKS[ms],
      tickSize: 0,
      grid: true,
    },
    marks: [
      Plot.rect(faults, { x1: 'from', x2: 'to', fill: GREY, fillOpacity: 0.13 }),
      Plot.text(phases, {
        fy: () => rows[0].option,
        x: ({ from, to }) => (from + to) / 2,
        text: 'name',
        frameAnchor: 'top',
        dy: -18,
      }),
      Plot.line(data, { ...point, stroke: colourOf }),
      Plot.dot(data, { ...point, r: 2.5, fill: step => (step.failed > 0 ? RED : colourOf(step)) }),
      Plot.text(rows, { ...label, dy: -9, text: ({ option }) => labelOf(option), fontWeight: 'bold' }),
      Plot.text(rows, {
        ...label,
        dy: 9,
        text: ({ failed, missed }) => `${count(failed)} pages failed, ${count(missed)} stale`,
        fill: ({ failed, missed }) => (failed + missed > 0 ? RED : 'currentColor'),
      }),
    ],
  })
}
