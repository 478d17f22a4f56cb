// Formats a result of `relief`.
import { count, distinct, milliseconds, percent, table, withRange } from '../markdown.mjs'

/**
 * Only this lag has several rounds, which keeps the run short. In a single round the CPU's noise could look like a saving,
 * so the other lags show no CPU.
 */
export const MAIN_LAG_MS = 30

/** The ways that are not Tidemark's, and those of the library. */
export const OTHERS = ['always the primary', 'a replica, unchecked', "Rails' rule", 'remote_apply']
const LIBRARY = ['sessions', 'commit wait', 'latest']
export const PICTURED = [...OTHERS, ...LIBRARY]

export const labelOf = option => (OTHERS.includes(option) ? option : `Tidemark, ${option}`)
export const lagOf = ms => (ms === 0 ? 'no added lag' : `${ms < 1_000 ? `${ms} ms` : `${ms / 1_000} s`} lag`)

const cpuOf = row => `${withRange(share => count(share * 100), row.primaryToPlain, row.primaryToPlainRange)} %`
const missed = row => `${count(row.missed)} of ${count(row.checked)}`

const CPU_COLUMN = ["Primary's CPU", cpuOf]
const COLUMNS = [
  ['Reads on the replica', row => percent(row.replicaShare)],
  ['Page, ms', row => milliseconds(row.pageMs)],
  ['Write, ms', row => milliseconds(row.writeMs)],
  ['Stale pages', missed],
]

/** One table for each lag. */
export function tables({ rows }) {
  const tableOf = lagMs => {
    const columns = lagMs === MAIN_LAG_MS ? [CPU_COLUMN, ...COLUMNS] : COLUMNS
    const lines = rows.filter(row => row.lagMs === lagMs).map(row => [row.option, ...columns.map(([, cell]) => cell(row))])
    return table([`With ${lagOf(lagMs)}`, ...columns.map(([title]) => title)], lines)
  }
  return distinct(rows, 'lagMs').map(tableOf).join('\n\n')
}
