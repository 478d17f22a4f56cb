import { expect, test } from 'vitest'
import { listedText, PrimaryStatements } from './primary-statements.js'

test('statements are counted without their values, for each reason, the most frequent first', () => {
  const statements = new PrimaryStatements(text => (text.includes("'") ? undefined : text.replace(/\d+/g, '?')))
  statements.add('select 1', 'requested')
  for (const id of [1, 2, 3]) statements.add(`select ${id}`, 'behind')
  statements.add("select 'secret", 'not-understood')
  statements.add(undefined, 'not-understood')
  expect(statements.top()).toEqual([
    { text: 'select ?', reason: 'behind', count: 3 },
    { text: '(a text that could not be read)', reason: 'not-understood', count: 2 },
    { text: 'select ?', reason: 'requested', count: 1 },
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

test('a number in any notation is removed, but no part of a name', () => {
  const text = 'select 0xDEAD, 0b101, 4111_1111, 12.5e3, t1_a, "2fa", $2'
  expect(listedText(text)).toBe('select 1, 1, 1, 1, t1_a, "2fa", $2')
})
