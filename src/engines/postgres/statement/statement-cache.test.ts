import { beforeAll, expect, test } from 'vitest'
import { buildCatalog, emptyCatalog } from './catalog/catalog.ts'
import { loadParser } from './parser/parser.ts'
import { ClassifiedStatement, StatementCache } from './statement-cache.ts'
import { analyse } from './text/analyse.ts'

beforeAll(loadParser)

const row = { kind: 'function', schema: 'app', name: 'f', obstacle: null, uses: null } as const
const stable = buildCatalog([row])
const volatile = buildCatalog([{ ...row, obstacle: 'is volatile' }])

test('analyses each text once', () => {
  const cache = new StatementCache()
  const first = cache.get('select 1')
  expect(first).toBeInstanceOf(ClassifiedStatement)
  expect(cache.get(['select', '1'].join(' '))).toBe(first)
  expect(cache.get('select  1')).not.toBe(first)
})

test('answers for the text that it is given, however texts alternate', () => {
  const cache = new StatementCache()
  const texts = ['select 1', 'select 1', 'delete from a', 'delete from a', 'select 1', 'select 1']
  expect(texts.map(text => cache.get(text).statement.kind)).toEqual(['read', 'read', 'write', 'write', 'read', 'read'])
})

test.each([
  ["copy t to '/export.csv'", 'write'],
  ['copy t to /* nightly */ $$/export.csv$$ (format csv)', 'write'],
  ["copy (select stdout from t) to E'/export.csv'", 'write'],
  ["copy (select a similar to 'b' from t) to STDOUT (null 'c')", 'read'],
])('%s is a %s, also without its values', (text, kind) => {
  expect(new StatementCache().get(text).statement.kind).toBe(kind)
})

test('keeps the verdict until the catalog is replaced', () => {
  const classified = new StatementCache().get('select app.f()')
  expect(classified.classifyWith(emptyCatalog).verdict).toMatchObject({ allowed: false, unknown: true })
  const verdict = classified.classifyWith(stable).verdict
  expect(verdict.allowed).toBe(true)
  expect(classified.classifyWith(stable).verdict).toBe(verdict)
  expect(classified.classifyWith(volatile).verdict).toMatchObject({ allowed: false, reason: 'function app.f is volatile' })
  expect(classified.classifyWith(stable).verdict.allowed).toBe(true)
})

test('remembers that a standby has refused a text, until the catalog is replaced', () => {
  const text = '/* tidemark: replica */ select app.f()'
  const classified = new StatementCache().get(text)
  expect(classified.classifyWith(stable)).toMatchObject({ verdict: { allowed: true }, isProvenRead: true })
  classified.classifyWith(stable).refuse()
  expect(classified.classifyWith(stable)).toMatchObject({ verdict: { allowed: false }, isProvenRead: false, isRefused: true })
  const newer = classified.classifyWith(buildCatalog([row]))
  expect(newer).toMatchObject({ verdict: { allowed: true }, isProvenRead: true, isRefused: false })
})

test('keeps at most the configured number of texts, and drops the least recently used ones', () => {
  const cache = new StatementCache({ maxStatements: 3 })
  const [one] = ['select 1', 'select 2', 'select 3'].map(text => cache.get(text))
  expect(cache.get('select 1')).toBe(one)
  const two = cache.get('select 2')
  cache.get('select 4')
  expect(cache.size).toBe(3)
  expect(cache.get('select 1')).toBe(one)
  expect(cache.get('select 2')).toBe(two)
  cache.get('select 5')
  expect(cache.get('select 1')).toBe(one)
  for (let n = 0; n < 1_000; n++) cache.get(`select ${n}`)
  expect(cache.size).toBe(3)
})

test('keeps at most the configured number of characters', () => {
  const cache = new StatementCache({ maxTotalCharacters: 1_000 })
  for (let n = 100; n < 200; n++) cache.get(`select ${n} -- ${'x'.repeat(86)}`)
  expect(cache.size).toBe(10)
})

test('does not parse a text that is too long', () => {
  const cache = new StatementCache({ maxCharacters: 20 })
  expect(cache.get(`select ${'1'.repeat(13)}`).statement.kind).toBe('read')
  const long = cache.get(`select ${'a'.repeat(14)}`)
  expect(long.statement).toMatchObject({ kind: 'read', isSkimmed: true, leavesState: true })
  expect(long.classifyWith(stable)).toMatchObject({ isProvenRead: false, state: 'any', scopes: undefined })
  expect(long.classifyWith(stable).verdict).toEqual({ allowed: false, reason: 'it is longer than 20 characters', unknown: false })
  expect(cache.get(`select ${'b'.repeat(14)}`).classifyWith(stable).verdict.reason).toBe('it is longer than 20 characters')
  expect(cache.size).toBe(1)
})

test("works after texts that overflow the parser's stack", () => {
  const cache = new StatementCache({ maxCharacters: 1_000_000 })
  for (let n = 0; n < 100; n++) {
    expect(cache.get(`select ${'1+'.repeat(20_000)}${n}`).statement.hasNames).toBe(false)
    expect(cache.get(`select ${'(select 1, '.repeat(3_000)}${n}${')'.repeat(3_000)}`).statement.hasNames).toBe(false)
  }
  expect(cache.get(`select ${'- '.repeat(4_000)}1`).statement.hasNames).toBe(true)
  expect(cache.get(`select 1 in (${Array.from({ length: 20_000 }, (_, n) => n)})`).statement.hasNames).toBe(true)
})

test.each([
  [`select * from "t" where "a" in (7) and b = 'x'`, `select * from "t" where "a" in (8, 9) and b = 'it''s 日本'`],
  ["select $1 /*traceparent='01'*/", "select $1 /*traceparent='02'*/"],
  ['/* tidemark: replica */ select f(7)', '/* tidemark: replica */ select f(8)'],
  ["select set_config('app.tenant', 'a', true)", "select set_config('app.tenant', 'b', true)"],
  ["insert into t values (7, 'a')", "insert into t values (8, 'b'), (9, 'c')"],
  ['commit /* a */', 'commit /* b */'],
])('analyses the shape of %j once', (one, other) => {
  const cache = new StatementCache()
  expect(cache.get(other)).toBe(cache.get(one))
})

test.each([
  ['select 7 /* a */', 'select 7 /* tidemark: primary */'],
  ["select current_setting('app.a')", "select current_setting('work_mem')"],
  ["select current_setting(('app.a'))", "select current_setting(('app.b'))"],
  ["select set_config('timezone', 'UTC', false)", "select set_config('timezone', 'CET', false)"],
  ["set time zone interval '+02:00'", "set time zone interval '+03:00'"],
  ["prepare transaction 'a'", "prepare transaction 'b'"],
  ["select 'epoch'::date", "select 'today'::date"],
  ["select 'epoch'::date", "select 'to'\n'day'::date"],
  ["select 'a'", "select 'a\\'"],
  ['select a::float(7)', 'select a::float(40)'],
  ['select app.in(7)', 'select app.in(7, 8)'],
  ['select 7, 8 from "in (1)"', 'select 7, 8 from "in (1, 1)"'],
  ["select $日$'$日$, f(), $日$'$日$", "select $日$'$日$, g(), $日$'$日$"],
])('keeps the difference between %j and %j', (one, other) => {
  const cache = new StatementCache()
  expect(analyse(one)).not.toEqual(analyse(other))

  expect(cache.get(one).statement).toEqual(analyse(one))
  expect(cache.get(other).statement).toEqual(analyse(other))
})

test('a malformed value does not affect other texts of its shape', () => {
  const cache = new StatementCache()
  cache.get('select 1.2.3')
  expect(cache.get('select 7').statement).toEqual(analyse('select 7'))
})
