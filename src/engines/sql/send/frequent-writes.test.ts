import { expect, test } from 'vitest'
import { withoutValues } from '../../postgres/without-values.ts'
import type { SqlClassified } from '../statement/classified.ts'
import { FrequentWrites } from './frequent-writes.ts'

function listInsert(rows: number, value: string) {
  let charactersRead = 0
  const writes = new FrequentWrites(text => {
    charactersRead += text.length
    return withoutValues(text)
  })

  const values = Array.from({ length: rows }, (_, id) => `(${id}, '${value}')`)
  const text = writes.textOf({ statement: { kind: 'write' } } as SqlClassified, `insert into t values ${values.join(', ')}`)
  return { text, charactersRead }
}

test.each([30_000, 100_000])('an INSERT of %i rows is listed like a short one, and only its first rows are read', rows => {
  const { text, charactersRead } = listInsert(rows, 'secret')

  expect(text).toBe(listInsert(2, 'secret').text)
  expect(charactersRead).toBeLessThan(40_000)
})

test('a value that looks like the end of a row stays hidden', () => {
  expect(listInsert(3, 'secret), ('.repeat(5_000)).text).toBe("insert into t values (1, '')")
})
