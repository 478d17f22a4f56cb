import { beforeAll, describe, expect, test } from 'vitest'
import { loadParser } from '../../engines/postgres/statement/index.ts'
import { parse } from '../../engines/postgres/statement/parser/parser.ts'
import { withoutStandardValues } from '../../engines/postgres/without-values.ts'
import { shapeOf, UNKNOWN } from './shape.ts'

const USUAL = new Map([
  ['standard_conforming_strings', 'on'],
  ['client_encoding', 'UTF8'],
])

beforeAll(() => loadParser())

describe('withoutStandardValues', () => {
  test.each([
    ["select 42, -1.5, 'it''s', t1.a$2, $3 from \"7'\"", "select 1, -1, '', t1.a$2, $3 from \"7'\""],
    ["select E'\\'', 'a\\', $a$ $$ ' $a$, e'a'\n'\\''", "select E'', '',  '', e''"],
    ['select /* a /* 1 */ b */ 2 -- c', 'select /**/ 1 /**/'],
    [
      "-- tidemark: replica\nselect 2 /* tidemark: primary; it's new */",
      '/* tidemark: replica */\nselect 1 /* tidemark: primary? it?s new */',
    ],
    ["select f(1, 2) where a IN (1, 2, 3) and b in ('x', 'y')", "select f(1, 1) where a IN (1) and b in ('')"],
    ["insert into t values (1, 'a'), (2, 'b'), (3, f())", "insert into t values (1, ''), (1, f())"],
    ["select current_setting('app.a'), 'app.b', ' NOW'::date", "select current_setting('app.a'), '', 'now'::date"],
  ])('%j', (text, expected) => expect(withoutStandardValues(text)).toBe(expected))

  test.each(["select 'a", 'select "a', 'select $a$ b $$', 'select /* /* */', "select E'\\'"])('%j does not end', text =>
    expect(withoutStandardValues(text)).toBeUndefined(),
  )

  test("finds the same calls as PostgreSQL's parser, among random quotes and comments", () => {
    const pieces = [
      "'",
      "'",
      "''",
      '\\',
      'e',
      "E'",
      '"',
      '$$',
      '$a$',
      'a',
      '--',
      '\n',
      '/*',
      '*/',
      ' ',
      ', f(), ',
      ', f() ',
      '7',
      '$',
    ]
    const callsIn = (text = '?') => {
      const parsed = parse(text)
      return 'failure' in parsed ? undefined : JSON.stringify(parsed).split('FuncCall').length
    }
    let seed = 1
    const below = (limit: number) => {
      seed = (seed * 48_271) % 2_147_483_647
      return seed % limit
    }
    let compared = 0
    for (let round = 0; round < 20_000; round++) {
      const text = `select ${Array.from({ length: 2 + below(8) }, () => pieces[below(pieces.length)]).join('')}`
      const expected = callsIn(text)
      const found = expected && callsIn(withoutStandardValues(text))
      // A text that is not understood runs on the primary.
      if (found === undefined) continue
      expect(found, text).toBe(expected)
      compared++
    }
    expect(compared).toBeGreaterThan(1_000)
  })
})

describe('shapeOf', () => {
  test('texts that differ only in values and comments share a shape', () => {
    const [one, other] = [
      "select * from t where a in (1) and b = 'x' /* 1 */",
      "select * from t where a in (2, 3) and b = 'y' /* 2 */",
    ]
    expect(shapeOf(one, USUAL)).toBe(shapeOf(other, USUAL))
  })

  test.each([
    ['BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY;', { tag: 'BEGIN' }],
    ['begin isolation level serializable', { tag: undefined }],
    ['commit and chain', { tag: undefined }],
    ['SHOW "tidemark.last"', { tag: 'SHOW' }],
    ['deallocate "A b"; DEALLOCATE PREPARE C', { tag: undefined, deallocates: ['A b', 'c'] }],
    ['/* tidemark: primary */ begin', { tag: undefined }],
    ['begin; select 2 - -3/* c */, f() "/*"', { pins: true, statements: [' select 1 - -1 , f() "/*"'] }],
    ['reset all; select f()', { resets: undefined, token: 'reset' }],
    ['ROLLBACK TO SAVEPOINT s', { pins: false, controls: true }],
    ["commit prepared 'a'", { pins: true, writes: true }],
    ["SET SESSION tidemark.token TO 'a', 'b'", { tag: 'SET', token: 'set', statements: [] }],
    ["SET TimeZone='UTC';SET tidemark.token=E'a';", { tag: undefined, token: 'set', misuses: undefined }],
    ['set tidemark.token = default', { tag: 'SET', token: 'reset' }],
    ["set local tidemark.token = 'a'", { tag: undefined, misuses: 'tidemark.token' }],
    ["select set_config('tidemark.token', $1, false)", { misuses: 'tidemark.token' }],
    ["set tidemark.guarantee = 'commit-wait'", { misuses: undefined }],
  ])('%j', (text, expected) => expect(shapeOf(text, USUAL)).toMatchObject(expected))

  test.each([
    ['standard_conforming_strings', 'off', "select 'a\\'"],
    ['client_encoding', 'SJIS', "select E'\x95\\'' '"],
    ['client_encoding', 'LATIN1', 'select * from gr\xf6\xdfe'],
  ])('with %s = %s, the server may read a text otherwise', (name, value, text) => {
    expect(shapeOf(text, new Map([...USUAL, [name, value]]))).toBe(UNKNOWN)
  })
})
