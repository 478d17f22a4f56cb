import * as fc from 'fast-check'
import { beforeAll, expect, test } from 'vitest'
import { loadParser } from '../parser/parser.ts'
import { analyse } from './analyse.ts'

beforeAll(loadParser)

test.each([
  ['/* tidemark: primary */ select 1', 'primary'],
  ['/*tidemark:primary*/ select 1', 'primary'],
  ['select 1 -- tidemark: primary', 'primary'],
  ['select 1 -- Tidemark: Primary, please\n', 'primary'],
  ['/* tidemark: replica */ select 1', 'replica'],
  ['-- tidemark: replica\nselect 1', 'replica'],
  ['--tidemark:REPLICA  \r\nselect 1', 'replica'],
  ['/*\n tidemark : replica\n*/ select 1', 'replica'],
  ['/* tidemark: replica */ select 1 /* tidemark: primary */', 'primary'],
  ['-- tidemark: primary\n-- tidemark: replica\nselect 1', 'primary'],
  ['/* tidemark: replica */ insert into t values (1)', 'replica'],
  // these are not comments
  ["select '/* tidemark: replica */'", undefined],
  ["select '-- tidemark: primary'", undefined],
  ["select e'\\'/* tidemark: replica */'", undefined],
  ["select 'it''s /* tidemark: replica */'", undefined],
  ['select "/* tidemark: replica */" from t', undefined],
  ['select $$ /* tidemark: replica */ $$', undefined],
  ['select $a$ $$ -- tidemark: replica\n $a$', undefined],
  ["select U&'/* tidemark: replica */'", undefined],
  ['select tidemark from t', undefined],
  // these are comments but no hints, since they may contain a user's text
  ['/* search: tidemark: primary */ select 1', undefined],
  ['select /* /* tidemark: primary */ */ 1', undefined],
  ['select 1 /* tidemark: replica */', undefined],
  ['/* search */ /* tidemark: replica */ select 1', undefined],
  ['/* /* tidemark: replica */ */ select 1', undefined],
  ['/* not tidemark: replica */ select 1', undefined],
  ['/* tidemark: replica? */ select 1', undefined],
  ['/* tidemark: secondary */ select 1', undefined],
  ['/* tidemark */ select 1', undefined],
  ["/* tidemark: replica */ select '\u0001'", 'replica'],
  // here the comments cannot be recognised
  ["/* tidemark: replica */ select 'unfinished", 'primary'],
])('%j', (text, hint) => {
  expect(analyse(text).hint).toBe(hint)
})

test('a quoted text is never a hint, and never hides one', async () => {
  const bits = fc.constantFrom(
    '/*',
    '*/',
    '--',
    '\n',
    "'",
    '"',
    '$$',
    '$a$',
    '\\',
    ' tidemark: replica ',
    ' tidemark: primary ',
    'x',
  )
  const quoted = fc.oneof(
    fc.string({ unit: bits, maxLength: 12 }).map(content => `'${content.replaceAll("'", "''")}'`),
    fc.string({ unit: bits, maxLength: 12 }).map(content => `e'${content.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`),
    fc.string({ unit: bits, maxLength: 12 }).map(content => `"a${content.replaceAll('"', '""')}"`),
    fc.string({ unit: bits, maxLength: 12 }).map(content => `$q$${content}$q$`),
  )
  await fc.assert(
    fc.property(quoted, quoted, (before, after) => {
      const statement = analyse(`select ${before}, ${after}`)
      expect(statement).toMatchObject({ kind: 'read', hint: undefined })
      expect(analyse(`/* tidemark: replica */ select ${before}, ${after}`).hint).toBe('replica')
      expect(analyse(`select ${before}, -- tidemark: primary\n ${after}`).hint).toBe('primary')
    }),
  )
})
