// Formats a result of `scale`.
import { MIXES } from '../compare/load.mjs'
import { count, distinct, percent, table } from '../markdown.mjs'

export const titleOf = mix => `${percent(MIXES[mix])} writes`

/** Requests a second by the number of replicas, with one table for each mix. */
export function tables({ rows }) {
  const sizes = distinct(rows, 'replicas')
  const ofMix = mix => {
    const lines = distinct(rows, 'option').map(option => {
      const own = rows.filter(row => row.mix === mix && row.option === option)
      const missed = own.reduce((total, row) => total + row.missed, 0)
      return [option, ...own.map(row => count(row.requestsPerSecond)), count(missed)]
    })
    const titles = sizes.map(size => (size === 1 ? '1 replica' : size))
    return table([`Requests a second, ${titleOf(mix)}`, ...titles, 'Own writes missed'], lines)
  }
  const busiest = Math.max(...rows.map(row => row.processorsBusy))
  const failed = rows.reduce((total, row) => total + row.failed, 0)
  const note = `The processors were at most ${percent(busiest)} busy. Failed requests: ${count(failed)}.`
  return [...distinct(rows, 'mix').map(ofMix), note].join('\n\n')
}
