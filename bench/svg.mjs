// What the benchmarks' pictures share.
import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'

export const [GREY, BLUE, RED] = ['#8a949b', '#0b6e8f', '#c2255c']

/** Returns a plot as the text of an SVG file. */
export function svg(title, { marks, ...options }) {
  const figure = Plot.plot({
    document: parseHTML('<html><body></body></html>').document,
    style: { background: 'white', color: '#14232b', fontSize: '13px' },
    width: 900,
    marginTop: 62,
    ...options,
    marks: [Plot.text([title], { facet: 'super', frameAnchor: 'top-left', dy: -52, fontSize: 15, fontWeight: 'bold' }), ...marks],
  })
  figure.setAttribute('xmlns', 'http://www.w3.org/2000/svg')
  figure.setAttribute('role', 'img')
  figure.setAttribute('aria-label', title)
  return figure.outerHTML
}
