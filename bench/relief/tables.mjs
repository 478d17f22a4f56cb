// Formats a result of `relief`: one table for each lag.
import { count, distinct, percent, table } from '../markdown.mjs'

const TITLES = ["The primary's CPU", 'Reads on the replica', 'Page', 'Write', 'Own writes missed']

export function tables({ rows }) {
  const lineOf = row => [
    row.option,
    row.primaryToPlain.toFixed(2),
    percent(row.replicaShare),
    `${row.pageMs.toFixed(1)} ms`,
    `${row.writeMs.toFixed(1)} ms`,
    `${count(row.missed)} of ${count(row.checked)}`,
  ]
  const tableOf = lagMs => table([`${lagMs} ms behind`, ...TITLES], rows.filter(row => row.lagMs === lagMs).map(lineOf))
  return distinct(rows, 'lagMs').map(tableOf).join('\n\n')
}
