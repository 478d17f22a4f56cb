import { count, table } from '../markdown.mjs'
import type { FunctionCalls } from './protocol.ts'

export interface Row {
  /** The operation, and the version of a baseline. */
  readonly name: string
  readonly functions: number
  readonly calls: number
  readonly addedBytes: number
  readonly plainBytes: number
  /** Only with `--functions`. */
  readonly byFunction?: readonly FunctionCalls[]
}

export const totalCalls = (functions: readonly FunctionCalls[]): number => functions.reduce((sum, { calls }) => sum + calls, 0)

export function countsTable(rows: readonly Row[]): string {
  const summary = table(
    ['Operation', 'Functions', 'Calls', 'Bytes added', 'Bytes without Tidemark'],
    rows.map(row => [row.name, count(row.functions), row.calls.toFixed(1), count(row.addedBytes), count(row.plainBytes)]),
  )
  const lists = rows.flatMap(({ name, byFunction }) => (byFunction ? `Calls per ${name}\n${listByFile(byFunction)}` : []))
  return [...lists, summary].join('\n\n')
}

/** Each line names its file, so that the list can be filtered with `grep`. */
function listByFile(functions: readonly FunctionCalls[]): string {
  const sorted = functions.toSorted((a, b) => b.calls - a.calls)
  const files = [...new Set(sorted.map(({ file }) => file))]

  return files
    .map(file => sorted.filter(each => each.file === file))
    .sort((a, b) => totalCalls(b) - totalCalls(a))
    .flat()
    .map(({ calls, file, name }) => `${calls.toFixed(2).padStart(7)}  ${file}  ${name}`)
    .join('\n')
}
