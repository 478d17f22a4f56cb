// Formats a result of `outage`.
import { count, milliseconds, percent, table } from '../markdown.mjs'

export function tables({ rows }) {
  const phases = rows[0]?.phases.map(({ name }) => name) ?? []
  const times = rows.map(row => [
    row.option,
    ...row.phases.map(({ writeMs }) => milliseconds(writeMs)),
    `${count(row.failed)} of ${count(row.pages)}`,
    count(row.missed),
  ])
  const shares = rows.map(row => [row.option, ...row.phases.map(({ faultyShare }) => percent(faultyShare))])
  return [
    table(['Write, ms', ...phases, 'Failed pages', 'Stale pages'], times),
    table(['First reads on that replica', ...phases], shares),
  ].join('\n\n')
}
