import { expect, test } from 'vitest'
import { withRawValues } from './raw-values.ts'
import { withoutValues } from './without-values.ts'

test.each([
  [
    "SELECT c1, `it's 2` FROM t3 WHERE a = 'x' AND b = 1.5e3 AND c = 0xFF",
    "SELECT c1, `it's 2` FROM t3 WHERE a = ? AND b = ? AND c = ?",
  ],
  [String.raw`SELECT 'a\\', '{\"secret\"}', "b""secret", 'c''secret' FROM t`, 'SELECT ?, ?, ?, ? FROM t'],
  [String.raw`SELECT a, 'a\'secret', 'secret'`, 'SELECT a, ? …'],
  [String.raw`SELECT a, 'C:\', 'secret'`, 'SELECT a, ? …'],
  [String.raw`SELECT a, "C:\", "secret"`, 'SELECT a, ? …'],
  ["--\nSELECT 'a\nsecret', 'secret'", ' \nSELECT ?, ?'],
  ["SELECT --\x01it's\n'secret' # a\rit's\n, 'secret', 1--1", 'SELECT  \n?  \n, ?, ?--?'],
  ["SELECT /*+ BKA(t) */ a /*!50000 , '*/ secret' */", 'SELECT   a …'],
  ['SELECT 1 /* user 7 */ -- secret\n# secret\nFROM t WHERE a IN (1, 2, 3)', 'SELECT ?    \n \nFROM t WHERE a IN (?)'],
  ["SELECT 'a secret that does not end", 'SELECT ?'],
  [`SELECT '${'secret'.repeat(10_000)}', 1`, 'SELECT ?'],
])('takes the values out of text %#', (text, expected) => {
  expect(withoutValues(text)).toBe(expected)
})

test.each<[string, unknown]>([
  ['SELECT a AS ?? FROM t ORDER BY ??', ['Ann Secret', 'secret']],
  ['SELECT ??, `b` FROM ??.`t` WHERE a = ?', [['secret', 't.secret'], 'secret', 'secret']],
  ['SELECT ??', 'secret'.repeat(2_000)],
])('does not show the names that were given for %s', (text, values) => {
  expect(withoutValues(withRawValues(text, values))).toBe(text)
})
