/** The table of failures in the manual. The tests take their expected results from it, so the two cannot differ. */
import { readFileSync } from 'node:fs'

const page = readFileSync(new URL('../../docs/advanced/strategies.md', import.meta.url), 'utf8')
const lines = /^\| Strategy \| All replicas lag .*(\n\|.*)+/m.exec(page)![0].split('\n')

const withoutMarkup = (cell: string) => cell.replace(/\]\(.*\)|[[`*]/g, '').trim()
const [header, , ...rows] = lines.map(line => line.split('|').slice(1, -1).map(withoutMarkup))

export const MANUAL_COLUMNS = header!.slice(1)
export const MANUAL_ROWS = rows.map(([strategy]) => strategy!)

export function manualCell(strategy: string, column: string): string {
  return rows[MANUAL_ROWS.indexOf(strategy)]![header!.indexOf(column)]!
}
