import { parseSync } from 'rolldown/utils'
import { expect, test } from 'vitest'
import { MUTANTS } from './index.ts'
import { patched, patchedSources } from './patch.ts'

const edit = { file: 'a.ts', find: 'x > 1', replace: '$&' }

test('a patch takes the place of its line, as it stands', () => {
  expect(patched('if (x > 1) y()', edit, 'm')).toBe('if ($&) y()')
})

test.each([
  ['x > 2', '0 times'],
  ['x > 1 || x > 1', '2 times'],
])('a patch whose line is not there once fails, and names itself: %j', (source, times) => {
  expect(() => patched(source, edit, 'some-mutant')).toThrow(`some-mutant patches a line of a.ts that occurs ${times}`)
})

test.each(MUTANTS)('the patch of $name applies, and leaves valid syntax', mutant => {
  for (const [url, source] of patchedSources(mutant)) expect(parseSync(url, source).errors).toEqual([])
})
