// Formats a result of `outage`.
import { count, milliseconds, percent, table } from '../markdown.mjs'

export function tables({ rows, sick, switchover }) {
  const parts = rows.length > 0 ? [writes(rows), shares(rows)] : []
  if (sick?.rows.length > 0) {
    parts.push(
      `The only replica becomes unhealthy. While it is overloaded, a page's first read takes ${sick.slowReadMs} ms there.`,
      byPhase('Page, ms', sick.rows, ({ pageMs }) => milliseconds(pageMs)),
      writes(sick.rows),
      shares(sick.rows),
    )
  }
  if (switchover?.rows.length > 0) {
    parts.push(
      `The primary shuts down, and a replica is promoted ${count(switchover.gapMs)} ms later.`,
      switchovers(switchover.rows),
    )
  }
  return parts.join('\n\n')
}

const TOTALS = {
  'Failed pages': row => `${count(row.failed)} of ${count(row.pages)}`,
  'Stale pages': row => count(row.missed),
}

const writes = rows => byPhase('Write, ms', rows, ({ writeMs }) => milliseconds(writeMs), TOTALS)
const shares = rows => byPhase('First reads on that replica', rows, ({ faultyShare }) => percent(faultyShare))

function switchovers(rows) {
  return table(
    ['Switchover', ...Object.keys(TOTALS), 'Slowest page, ms'],
    rows.map(row => [row.option, ...Object.values(TOTALS).map(totalOf => totalOf(row)), count(row.slowestMs)]),
  )
}

function byPhase(title, rows, cellOf, totals = {}) {
  return table(
    [title, ...(rows[0]?.phases.map(({ name }) => name) ?? []), ...Object.keys(totals)],
    rows.map(row => [row.option, ...row.phases.map(cellOf), ...Object.values(totals).map(totalOf => totalOf(row))]),
  )
}
