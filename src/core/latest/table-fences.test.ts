import { expect, test } from 'vitest'
import { TableFences } from './table-fences.ts'
import { TableMarks } from './table-marks.ts'

const LATEST = { lineage: 'one', incarnation: 'one', offset: 500n }
const marks = new TableMarks(100n)
const fences = new TableFences({} as never, { log: { marksFor: () => marks } } as never)

test('a fence is lowered only if the read has the same tables after the answer as before it', () => {
  const offsetWith = (later: string[] | undefined) => fences.narrowed(LATEST, ['a'], { tables: () => later })?.offset
  expect([['a'], ['b'], ['a', 'b'], undefined].map(offsetWith)).toEqual([100n, undefined, undefined, undefined])
})
