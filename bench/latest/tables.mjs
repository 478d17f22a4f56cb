// Formats a result of `latest`.
import { count, distinct, percent, table } from '../markdown.mjs'

export function tables({ rows, unchecked }) {
  const lags = distinct(rows, 'lagMs').map(lagMs => `${lagMs} ms lag`)
  const cellOf = ({ whole, byTable }) => `${percent(whole.replicaShare)} (${percent(byTable.replicaShare)})`
  const shares = distinct(rows, 'writeRate').map(rate => [count(rate), ...rows.filter(row => row.writeRate === rate).map(cellOf)])

  const samples = rows.flatMap(({ whole, byTable }) => [whole, byTable])
  const total = key => count(samples.reduce((sum, sample) => sum + sample[key], 0))
  const control = `On an unchecked replica, ${count(unchecked.missed)} of ${count(unchecked.reads)} did.`
  return `${table(['Writes per second', ...lags], shares)}\n\nOf ${total('reads')} reads, ${total('missed')} missed a write. ${control}`
}
