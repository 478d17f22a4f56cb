// Formats a result of `latest`.
import { count, distinct, milliseconds, percent, table } from '../markdown.mjs'

export function tables({ rows }) {
  const lags = distinct(rows, 'lagMs').map(lagMs => `${lagMs} ms`)
  const shares = distinct(rows, 'option').map(option => {
    const own = rows.filter(row => row.option === option)
    const sum = key => count(own.reduce((total, row) => total + row[key], 0))
    const cells = own.map(row => `${percent(row.replicaShare)} (${milliseconds(row.readP50Ms, ' ms')})`)
    return [option, ...cells, `${sum('missed')} of ${sum('reads')}`]
  })
  return table(['Reads on replicas (median read), by lag', ...lags, 'Reads that missed a write'], shares)
}
