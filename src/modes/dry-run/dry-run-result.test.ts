import { expect, test } from 'vitest'
import { Histogram } from '../../core/events/histogram.ts'
import type { Counts } from '../../core/events/stats.ts'
import { abbreviateRead } from '../../core/notices/abbreviate-read.ts'
import { type DryRunFacts, dryRunResult } from './dry-run-result.ts'

function lagOf(...samples: number[]) {
  const histogram = new Histogram()
  for (const ms of samples) histogram.record(ms)
  return histogram.snapshot()
}

const UNTIMED = { total: 0, onPrimary: {} }

function resultOf(onPrimary: Counts, facts: Partial<DryRunFacts> = {}) {
  const reads = { total: Object.values(onPrimary).reduce((sum, count) => sum + count, 0), onPrimary, timeMs: UNTIMED }
  return dryRunResult({ reads, lag: lagOf(), guarantee: undefined, isProxy: false, statements: [], ...facts })
}

test('states the share, and the three largest reasons with their remedies', () => {
  const counts = { isolation: 200, behind: 868, 'replicas-off': 4_588, 'no-session': 6_448, 'no-replica': 296 }
  const statements = [
    { text: 'SELECT * FROM photos', reason: 'replicas-off', count: 4_588 },
    { text: 'SELECT * FROM jobs', reason: 'no-session', count: 2_448 },
    { text: 'SELECT * FROM logins WHERE id = $1', reason: 'no-session', count: 2_000 },
    { text: 'SELECT expires FROM logins', reason: 'no-session', count: 2_000 },
    { text: 'SELECT * FROM photos', reason: 'behind', count: 434 },
  ] as const

  expect(resultOf(counts, { statements: statements.map(each => ({ ...each, timeMs: 0 })) })).toEqual({
    headline: 'Dry run: replicas could serve 37% of 12,400 reads with sessions.',
    details: [
      expect.stringContaining('52% ran outside a session (no-session), mostly SELECT … FROM logins. That is right for logins'),
      '7% needed a write that no replica had yet (behind). Less replication lag would reduce that.',
      '2% found no usable replica (no-replica). Run `tidemark status` to see why.',
    ],
  })
})

test('ranks the reasons and blames the statements by their time, not by their count', () => {
  const onPrimary = { transaction: 500, 'replicas-off': 400, 'no-table': 95, behind: 5 }
  const timeMs = { total: 10_000, onPrimary: { transaction: 1_000, 'replicas-off': 5_990, 'no-table': 10, behind: 3_000 } }
  const statements = [
    { text: 'SELECT * FROM users', reason: 'behind', count: 4, timeMs: 4 },
    { text: 'SELECT sum(total) FROM orders', reason: 'behind', count: 1, timeMs: 2_996 },
  ] as const

  expect(resultOf(onPrimary, { reads: { total: 1_000, onPrimary, timeMs }, statements })).toEqual({
    headline: 'Dry run: replicas could serve 40% of 1,000 reads with sessions, and 60% of the read time.',
    details: [
      expect.stringMatching(/^1% of the reads, with 30% of the read time, needed .* mostly SELECT … FROM orders\./),
      expect.stringMatching(/^50% of the reads, with 10% of the read time, ran in transactions/),
      expect.stringMatching(/^10% of the reads, with 0% of the read time, read no table/),
    ],
  })
})

test.each([0, 99])('does not judge by %i reads', reads => {
  const headline = `Dry run: too few reads to judge (${reads} of at least 100).`
  expect(resultOf({ behind: reads }, { lag: lagOf(0) })).toEqual({ headline, details: [] })
})

test('gives no advice about rare reasons, and claims 100% only for every read', () => {
  expect(resultOf({ 'replicas-off': 999, behind: 1 })).toEqual({ headline: expect.stringContaining(' 99% '), details: [] })
  expect(resultOf({ 'replicas-off': 100 }).headline).toContain(' 100% ')
  expect(resultOf({ behind: 100 }).headline).toContain(' 0% ')
})

test('names the clients that the remedy for POSTs puts at risk, and offers commit wait', () => {
  expect(resultOf({ 'may-write': 100 }).details[0]).toMatch(
    /without a token .* anonymous or send their login in the body.*commit wait/,
  )
})

test("does not offer the library's options to users of the proxy", () => {
  expect(resultOf({ transaction: 100 }).details[0]).toContain('deferBegin')
  expect(resultOf({ transaction: 100 }, { isProxy: true }).details[0]).not.toContain('deferBegin')
})

test.each([
  ['monotonic-reads', 'sessions', false],
  ['latest', 'the guarantee latest', false],
  ['commit-wait', 'commit wait', true],
] as const)('names the mode of %s, and whether commits will wait', (guarantee, mode, waits) => {
  const { headline, details } = resultOf({ 'replicas-off': 100 }, { guarantee, lag: lagOf(0) })
  expect(headline).toContain(`with ${mode}.`)
  expect(details[0]!.includes('each commit will wait')).toBe(waits)
})

test.each([
  [[...Array(19).fill(3), 9_000], 'usually below about 100 ms'],
  [[0, 300, 400], 'usually below about 500 ms'],
  [[1_900], 'usually below about 2 s'],
  [[0, 60_000], 'often 5 s or more'],
])('describes the lag %j', (samples, words) => {
  expect(resultOf({ 'replicas-off': 100 }, { lag: lagOf(...samples) }).details).toEqual([expect.stringContaining(words)])
})

test.each([
  ['select "from", b from "public"."Users" where a = 1', '"public"."Users"'],
  ['SELECT `a`\nFROM\n`shop`.`größe` AS t', '`shop`.`größe`'],
  ['SELECT extract(day FROM at), a IS DISTINCT FROM b, (SELECT 1 FROM tags) FROM photos', 'photos'],
  ['SELECT count(*) FROM (SELECT 1 FROM photos) AS p', 'photos'],
  ["SELECT 'from ann' /* tidemark: from bob */ -- from eve\n FROM /**/ photos", 'photos'],
  ['SELECT 1 /* from a comment that was cut', undefined],
  ['SELECT * FROM "two\nlines"', undefined],
  ['SELECT 1))', undefined],
])('abbreviates %j', (text, table) => {
  expect(abbreviateRead(text)).toBe(table && `SELECT … FROM ${table}`)
})
