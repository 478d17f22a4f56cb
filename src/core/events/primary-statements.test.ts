import { expect, test } from 'vitest'
import { heaviestReads, listedText, PrimaryStatements } from './primary-statements.ts'

test('statements are counted without their values, for each reason, the most frequent first', () => {
  const statements = new PrimaryStatements(text => (text.includes("'") ? undefined : text.replace(/\d+/g, '?')))
  statements.add('select 1', 'requested')
  for (const id of [1, 2, 3]) statements.add(`select ${id}`, 'behind')
  statements.add("select 'secret", 'not-understood')
  statements.add(undefined, 'not-understood')
  expect(statements.top()).toEqual([
    { text: 'select ?', reason: 'behind', count: 3, timeMs: 0 },
    { text: '(a text that could not be read)', reason: 'not-understood', count: 2, timeMs: 0 },
    { text: 'select ?', reason: 'requested', count: 1, timeMs: 0 },
  ])
  expect(statements.top(1)).toHaveLength(1)
})

test('memory is bounded, and a statement that becomes frequent late is found among many rare ones', () => {
  const statements = new PrimaryStatements()
  for (let round = 0; round < 20; round++) for (let old = 0; old < 300; old++) statements.add(`old ${old}`, 'behind')
  for (let rare = 0; rare < 50_000; rare++) {
    statements.add(`rare ${rare} ${'x'.repeat(rare % 1_000 === 0 ? 5_000 : 0)}`, 'behind')
    if (rare % 50 === 0) statements.add('late', 'transaction')
  }
  const all = statements.top(Number.POSITIVE_INFINITY)
  expect(all.length).toBeLessThanOrEqual(400)
  expect(Math.max(...all.map(({ text }) => text.length))).toBeLessThanOrEqual(1_000)
  expect(all[0]!.text).toBe('late')
  expect(all[0]!.count).toBeGreaterThan(800)
  expect(all[0]!.count).toBeLessThanOrEqual(1_000)
})

test('a rare statement that takes the most time comes first, and outlasts many frequent ones', () => {
  const statements = new PrimaryStatements()
  statements.add('report', 'behind', 3_000)
  for (let each = 0; each < 5_000; each++) statements.add(`lookup ${each % 1_000}`, 'transaction', 0.2)
  expect(heaviestReads(statements, 6_000)[0]).toEqual({
    text: 'report',
    reason: 'behind',
    count: 1,
    timeMs: 3_000,
    timeShare: 0.5,
  })
})

const repeated = (times: number, part: string, between: string) =>
  Array.from({ length: times }, (_, n) => part.replaceAll('#', String(n))).join(between)
const COLUMNS = repeated(40, '"Line"."from#" AS "Line_from#"', ', ')

test.each([
  [`SELECT ${COLUMNS} FROM "lines" WHERE id = $1`, 'SELECT … FROM "lines" WHERE id = $1'],
  [`select (select ${COLUMNS} from tags), extract(day from at) from lines`, 'select … from lines'],
  [`SELECT count(*) FROM (SELECT ${COLUMNS} FROM lines) AS l`, 'SELECT count(*) FROM (SELECT … FROM lines) AS l'],
  [`SELECT ${COLUMNS} FROM lines; SET app.key = "secret"`, 'SELECT … FROM lines; SET app.key = ?'],
])('a wide read keeps its table and its conditions (%#)', (text, listed) => {
  expect([listedText(text), listedText(text)]).toEqual([listed, listed])
})

test('a read with many joins keeps its first table and its end', () => {
  const listed = listedText(`SELECT ${COLUMNS} FROM lines ${repeated(60, 'LEFT JOIN other# ON true', ' ')} WHERE id = $1`)
  expect(listed).toMatch(/^SELECT … FROM lines LEFT JOIN .* … .* WHERE id = \$1$/)
  expect(listed).toHaveLength(1_000)
})

test('a number in any notation is removed, but no part of a name', () => {
  const text = 'select 0xDEAD, 0b101, 4111_1111, 12.5e3, t1_a, "2fa", $2'
  expect(listedText(text)).toBe('select 1, 1, 1, 1, t1_a, "2fa", $2')
})
