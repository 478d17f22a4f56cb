// Formats a result of `relief`.
import { count, distinct, milliseconds, percent, table, withRange } from '../markdown.mjs'

/** The ways that are not Tidemark's, and those of the library. */
export const OTHERS = ['always the primary', 'a replica, unchecked', "Rails' rule", 'remote_apply']
const LIBRARY = ['sessions', 'commit wait', 'latest']
export const PICTURED = [...OTHERS, ...LIBRARY]

/** The rows of the README's table. */
export const HEADLINED = ['always the primary', 'a replica, unchecked', "Rails' rule", 'sessions', 'commit wait']

export const labelOf = option => (OTHERS.includes(option) ? option : `Tidemark, ${option}`)
export const lagOf = ms => (ms === 0 ? 'no added lag' : `${ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`} lag`)

const cpuOf = row => `${withRange(share => count(share * 100), row.primaryToPlain, row.primaryToPlainRange)} %`
const times = row => [milliseconds(row.pageMs), milliseconds(row.writeMs)]
const missed = row => `${count(row.missed)} of ${count(row.checked)}`

/** One table for each lag. */
export function tables({ rows }) {
  const titles = ["Primary's CPU", 'Reads on the replica', 'Page, ms', 'Write, ms', 'Stale pages']
  const lineOf = row => [row.option, cpuOf(row), percent(row.replicaShare), ...times(row), missed(row)]
  const tableOf = lagMs => table([`With ${lagOf(lagMs)}`, ...titles], rows.filter(row => row.lagMs === lagMs).map(lineOf))
  return distinct(rows, 'lagMs').map(tableOf).join('\n\n')
}

/**
 * The README's table. The long lag has only one round, in which the CPU's noise could look like a saving,
 * so its columns show only counts of reads and pages.
 */
export function headline({ rows }) {
  const lags = distinct(rows, 'lagMs')
  const lines = HEADLINED.map(option => {
    const [short, long] = lags.map(lagMs => rows.find(row => row.option === option && row.lagMs === lagMs))
    const atShortLag = [cpuOf(short), milliseconds(short.writeMs), missed(short)]
    return [OTHERS.includes(option) ? option : `**${option}**`, ...atShortLag, percent(long.replicaShare), missed(long)]
  })

  const [short, long] = lags.map(lagOf)
  const titles = ["Primary's CPU", 'Write, ms', 'Stale pages', `Reads offloaded at ${long}`, `Stale at ${long}`]
  return table([`With ${short}`, ...titles], lines)
}
