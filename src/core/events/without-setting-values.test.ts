import { expect, test } from 'vitest'
import { withoutValues as onMysql } from '../../engines/mysql/statement/without-values.ts'
import { withoutValues as onPostgres } from '../../engines/postgres/without-values.ts'
import { listedText } from './primary-statements.ts'

test.each([
  ['SET app.key = "secret"', 'SET app.key = ?'],
  ['set local "app.key" to secret', 'set local "app.key" to ?'],
  ['SET search_path = "a;secret", secret', 'SET search_path = ?, ?'],
  ['/* why */ SET app.key = U&"sec""ret"', '/**/ SET app.key = ?&??'],
  ['BEGIN; SET app.key = secret; SELECT id FROM notes', 'BEGIN; SET app.key = ?; SELECT id FROM notes'],
  ['ALTER ROLE ann SET app.key = "secret"', 'ALTER ROLE ann SET app.key = ?'],
  [`SET app.key = "${'secret '.repeat(200)}"`, 'SET app.key = ?'],
  ["SELECT id FROM products WHERE guarantee = 'secret'", "SELECT id FROM products WHERE guarantee = ''"],
])('PostgreSQL: hides the value in text %#', (text, expected) => {
  expect(listedText(text, onPostgres)).toBe(expected)
})

test.each([
  ['SET @a = "secret", b = `secret`, SESSION c = secret', 'SET @a = ?, b = ?, ? c = ?'],
  ['SET @a := secret', 'SET @a := ?'],
])('MySQL: shows %s as %s', (text, expected) => {
  expect(listedText(text, onMysql)).toBe(expected)
})

test.each([
  'UPDATE notes SET "body" = "title" WHERE id = $1',
  'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE',
  'SET ROLE ann',
  "SET tidemark.guarantee = 'latest'",
])('keeps %s', text => {
  expect(listedText(text, onPostgres)).toBe(text)
})
