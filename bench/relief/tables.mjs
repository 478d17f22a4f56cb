// Formats a result of `relief`.
import { count, distinct, milliseconds, percent, table, withRange } from '../markdown.mjs'

/** The ways that are not Tidemark's, and those of the library. */
export const OTHERS = ['always the primary', 'a replica, unchecked', "Rails' rule", 'remote_apply']
const LIBRARY = ['sessions', 'commit wait', 'latest']
export const PICTURED = [...OTHERS, ...LIBRARY]

/** Tidemark's ways in the README. */
const RECOMMENDED = [
  'sessions',
  'sessions, API key',
  'sessions, API key, Redis store',
  'sessions, API key, PostgreSQL store',
  'commit wait',
  'proxy, commit wait',
]

export const labelOf = option => (OTHERS.includes(option) ? option : `Tidemark, ${option}`)
export const lagOf = ms => (ms === 0 ? 'no added lag' : `${ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`} lag`)

const times = row => [milliseconds(row.pageMs), milliseconds(row.writeMs)]
const missed = row => `${count(row.missed)} of ${count(row.checked)}`

/** One table for each lag. */
export function tables({ rows }) {
  const titles = ["Primary's CPU", 'Reads on the replica', 'Page, ms', 'Write, ms', 'Stale pages']
  const lineOf = row => [
    row.option,
    `${withRange(share => count(share * 100), row.primaryToPlain, row.primaryToPlainRange)} %`,
    percent(row.replicaShare),
    ...times(row),
    missed(row),
  ]
  const tableOf = lagMs => table([`With ${lagOf(lagMs)}`, ...titles], rows.filter(row => row.lagMs === lagMs).map(lineOf))
  return distinct(rows, 'lagMs').map(tableOf).join('\n\n')
}

/** The README's table: the two longest lags. A run may lack a way, as without `redis-server`. */
export function headline({ rows }) {
  const lags = distinct(rows, 'lagMs').slice(-2)
  const measured = distinct(rows, 'option')
  const options = [...OTHERS, ...RECOMMENDED].filter(option => measured.includes(option))
  const lines = options.map(option => {
    const [short, long] = lags.map(lagMs => rows.find(row => row.option === option && row.lagMs === lagMs))
    const atShortLag = [percent(short.primaryToPlain), milliseconds(short.writeMs), missed(short)]
    return [OTHERS.includes(option) ? option : `**${option}**`, ...atShortLag, percent(long.primaryToPlain), missed(long)]
  })
  const [short, long] = lags.map(lagOf)
  return table([`With ${short}`, "Primary's CPU", 'Write, ms', 'Stale pages', `CPU at ${long}`, `Stale at ${long}`], lines)
}
