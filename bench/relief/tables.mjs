// Formats a result of `relief`.
import { count, distinct, milliseconds, percent, ratio, table, withRange } from '../markdown.mjs'

/** The ways that are not Tidemark's, and those of the library. */
export const OTHERS = ['always the primary', 'a replica, unchecked', 'primary for 2 s after a write', 'remote_apply']
const LIBRARY = ['sessions', 'commit wait', 'latest']
export const HEADLINE = [...OTHERS, ...LIBRARY]

export const labelOf = option => (OTHERS.includes(option) ? option : `Tidemark, ${option}`)
export const lagOf = ms => (ms === 0 ? 'no added lag' : `${ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`} lag`)

const times = row => [milliseconds(row.pageMs), milliseconds(row.writeMs)]
const missed = row => `${count(row.missed)} of ${count(row.checked)}`

/** One table for each lag. */
export function tables({ rows }) {
  const titles = ["Primary's CPU", 'Reads on the replica', 'Page, ms', 'Write, ms', 'Stale pages']
  const lineOf = row => [
    row.option,
    withRange(ratio, row.primaryToPlain, row.primaryToPlainRange),
    percent(row.replicaShare),
    ...times(row),
    missed(row),
  ]
  const tableOf = lagMs => table([`With ${lagOf(lagMs)}`, ...titles], rows.filter(row => row.lagMs === lagMs).map(lineOf))
  return distinct(rows, 'lagMs').map(tableOf).join('\n\n')
}

/** The README's table: the two longest lags. */
export function headline({ rows }) {
  const lags = distinct(rows, 'lagMs').slice(-2)
  const lines = HEADLINE.map(option => {
    const [short, long] = lags.map(lagMs => rows.find(row => row.option === option && row.lagMs === lagMs))
    const label = OTHERS.includes(option) ? option : `**${labelOf(option)}**`
    return [label, percent(short.primaryToPlain), ...times(short), missed(short), missed(long)]
  })
  const [short, long] = lags.map(lagOf)
  return table([`With ${short}`, "Primary's CPU", 'Page', 'Write', 'Stale pages', `Stale at ${long}`], lines)
}
