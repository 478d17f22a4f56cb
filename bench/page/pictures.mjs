// The pictures of docs/performance.md, as SVG.
import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import { distinct } from '../markdown.mjs'
import { titleOf } from '../scale/tables.mjs'

const { document } = parseHTML('<html><body></body></html>')

const COLOURS = {
  'always the primary': '#5b6770',
  'random replica': '#c2255c',
  'session pinned 2 s': '#b45309',
  'LSN in a shared store': '#7048a8',
  'Tidemark sessions': '#0b6e8f',
  'Tidemark latest': '#2b8a3e',
}

/** Requests a second by the number of replicas, with one panel for each mix. A dashed option has missed writes. */
export function scalePicture({ rows }) {
  const missing = new Set(rows.filter(row => row.missed > 0).map(row => row.option))
  const data = rows.map(row => ({ ...row, mix: titleOf(row.mix) }))
  const mixes = distinct(data, 'mix')
  const point = { fx: 'mix', x: 'replicas', y: 'requestsPerSecond' }
  const line = option =>
    Plot.line(
      data.filter(row => row.option === option),
      {
        ...point,
        stroke: COLOURS[option],
        strokeWidth: option === 'Tidemark sessions' ? 3.5 : 1.75,
        strokeDasharray: missing.has(option) ? '5 4' : undefined,
      },
    )
  const gap = most(data, 'requestsPerSecond') / 22
  const ends = mixes.flatMap(mix =>
    endsOf(
      data.filter(row => row.mix === mix),
      gap,
    ),
  )
  const ofOption = ({ option }) => COLOURS[option]
  const name = ({ option }) => (missing.has(option) ? `${option} (misses writes)` : option)
  const ticks = distinct(data, 'replicas')
  return draw({
    title: 'Requests a second by the number of replicas, in a model of servers with a fixed capacity',
    width: 900,
    height: 400,
    marginTop: 50,
    marginLeft: 50,
    marginBottom: 45,
    marginRight: 10,
    fx: { label: null, domain: mixes, padding: 0.03 },
    x: { label: 'replicas', labelAnchor: 'center', labelArrow: false, ticks, tickFormat: String, insetLeft: 10, insetRight: 200 },
    y: { label: 'requests a second', zero: true, nice: true },
    marks: [
      Plot.gridY({ insetRight: 200 }),
      Plot.axisFx({ anchor: 'top', fontSize: 14, fontWeight: 'bold', dx: -100 }),
      ...distinct(data, 'option').map(line),
      Plot.dot(data, { ...point, fill: ofOption, r: 3 }),
      Plot.text(ends, { ...point, y: 'at', text: name, fill: ofOption, textAnchor: 'start', dx: 8 }),
    ],
  })
}

/** Returns the last point of each line. `at` is the place of its name: as near to the point as possible without an overlap. */
function endsOf(rows, gap) {
  const last = most(rows, 'replicas')
  let above = 0
  return rows
    .filter(row => row.replicas === last)
    .sort((a, b) => a.requestsPerSecond - b.requestsPerSecond)
    .map(row => {
      above = Math.max(row.requestsPerSecond, above + gap)
      return { ...row, at: above }
    })
}

/** Bars for each option: missed writes, and reads on the primary. */
export function missedPicture(runs) {
  const own = runs.filter(run => run.lagMs === 500 && run.mix === 'read-heavy')
  const data = own.flatMap(run => [
    {
      ...run,
      what: 'own writes missed per 1,000 reads',
      value: run.violationsPerMillion / 1_000,
      most: most(own, 'violationsPerMillion') / 1_000,
    },
    { ...run, what: 'reads served by the primary, %', value: run.primaryReadShare * 100, most: 100 },
  ])
  return draw({
    title: 'Own writes missed, and reads that the primary served: lag 500 ms, read-heavy',
    width: 820,
    height: 40 + own.length * 20,
    marginLeft: 250,
    marginRight: 50,
    fx: { label: null },
    x: { axis: null, domain: [0, 1] },
    y: { label: null, domain: own.map(run => run.option) },
    marks: [
      Plot.barX(data, { fx: 'what', x: share, y: 'option', fill: colour }),
      Plot.text(data, { fx: 'what', x: share, y: 'option', text: ({ value }) => value.toFixed(1), textAnchor: 'start', dx: 4 }),
      Plot.ruleX([0]),
    ],
  })
}

const most = (runs, key) => Math.max(...runs.map(run => run[key])) || 1
const share = ({ value, most }) => value / most

const colour = ({ option }) => (option.startsWith('Tidemark') ? '#0b6e8f' : '#b45309')

function draw(options) {
  const figure = Plot.plot({
    document,
    style: { background: 'white', color: '#14232b', fontSize: '12px' },
    ...options,
    title: undefined,
  })
  figure.setAttribute('xmlns', 'http://www.w3.org/2000/svg')
  figure.setAttribute('role', 'img')
  figure.setAttribute('aria-label', options.title)
  return figure.outerHTML
}
