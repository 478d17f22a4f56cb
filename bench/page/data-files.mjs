// Formats a result as the data files of docs/performance.md.
import { cells, titles } from '../compare/columns.mjs'

/** One line for each run. No cell contains a quotation mark. */
export function csv(runs) {
  const rows = [['mix', 'lag ms', ...titles()], ...runs.map(run => [run.mix, String(run.lagMs), ...cells(run)])]
  return rows.map(row => `${row.map(cell => (cell.includes(',') ? `"${cell}"` : cell)).join(',')}\n`).join('')
}

/** The machine, and what each option does. */
export function description({ machine, minutes, slotMs, options, leftOut }) {
  const where = `Measured on ${machine.cpu.trim()}, ${machine.cores} cores, Node ${machine.node}, PostgreSQL ${machine.postgres}, ${machine.date.slice(0, 10)}, in ${minutes} minutes, with --slot-ms ${slotMs}.`
  const lines = [where, '', ...options.map(({ name, why }) => `${name}: ${why}.`), ...leftOut.map(what => `Left out: ${what}.`)]
  return `${lines.join('\n')}\n`
}
