/**
 * What each engine concludes about a text. The letters: it touches **N**o data, its **T**ext may write, it **O**nly reads, a
 * **R**ead-only server refuses it, and the write **P**olicy applies. A small `p`: the policy applies after a replica's refusal.
 */

import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { Classifier } from '../../mysql/statement/index.ts'
import { analyse, emptyCatalog, loadParser } from '../../postgres/statement/index.ts'
import { Classification } from '../../postgres/statement/statement-cache.ts'
import { asRefusedRead, mayChangeData, onlyReads, showsWrite, textMayWrite, touchesNoData } from './data-access.ts'

beforeAll(loadParser)

function lettersOf(classified, text: string): string {
  const { statement } = classified
  const letters = [
    touchesNoData(statement) && 'N',
    textMayWrite(statement) && 'T',
    onlyReads(classified) && 'O',
    showsWrite(statement, text) && 'R',
    mayChangeData(classified) ? 'P' : mayChangeData(asRefusedRead(classified)) && 'p',
  ]
  return letters.map(letter => letter || '.').join('')
}

function onPostgres(text: string) {
  const statement = analyse(text)
  const { isProvenRead, reachesCode } = new Classification(statement, emptyCatalog)
  return { statement, isProvenRead, reachesCode }
}

test.each([
  ['.TO..', 'SELECT 1'],
  ['.T..P', 'SELECT * FROM t'],
  ['.T..P', 'SELECT f()'],
  ['.T.RP', 'SELECT * FROM t FOR SHARE'],
  ['.T..P', "SELECT nextval('s')"],
  ['N.O..', 'SHOW work_mem'],
  ['N....', 'SET work_mem = 64'],
  ['N....', "SELECT set_config('a.b', 'c', true)"],
  ['N....', "SELECT set_config('a.b', 'c', false)"],
  ['.....', 'SELECT pg_advisory_lock(1)'],
  ['N....', 'SELECT pg_advisory_unlock(1)'],
  ['.....', 'LOCK t IN ACCESS SHARE MODE'],
  ['...R.', 'LOCK t'],
  ['.....', 'LISTEN news'],
  ['.T.RP', 'NOTIFY news'],
  ['N..R.', 'PREPARE p AS INSERT INTO t VALUES (1)'],
  ['.T..P', 'EXECUTE p'],
  ['.T...', 'DECLARE c CURSOR FOR SELECT 1'],
  ['.....', 'FETCH c'],
  ['N....', 'BEGIN'],
  ['N....', 'SAVEPOINT s'],
  ['.T..P', 'COMMIT'],
  ['.T..P', 'EXPLAIN DELETE FROM t'],
  ['.T.RP', 'EXPLAIN ANALYZE DELETE FROM t'],
  ['.T.RP', 'INSERT INTO t VALUES (1)'],
  ['.T.RP', 'WITH d AS (DELETE FROM t RETURNING *) SELECT * FROM d'],
  ['.T..P', 'CALL p()'],
  ['.T.RP', 'CREATE TABLE t (a int)'],
  ['.....', 'SET work_mem = 64; LISTEN news'],
  ['.T..P', 'SET work_mem = 64; SELECT * FROM t'],
  ['.T.RP', 'INSERT INTO'],
  ['N....', ''],
])('on PostgreSQL, %s: %s', (expected, text) => {
  expect(lettersOf(onPostgres(text), text)).toBe(expected)
})

test.each([
  ['N.O.p', 'SELECT 1'],
  ['..O.p', 'SELECT * FROM t'],
  ['.T..P', 'SELECT f()'],
  ['..O.p', 'SELECT * FROM t FOR SHARE'],
  ['..ORp', 'SELECT * FROM t FOR UPDATE'],
  ['.T..P', 'SELECT NEXT VALUE FOR s'],
  ['N.O.p', 'SHOW WARNINGS'],
  ['N....', 'SET @a = 1'],
  ['.....', 'SET @a = (SELECT a FROM t)'],
  ['.T..P', 'SET @a = f()'],
  ['N.O.p', 'SELECT @a'],
  ['..O.p', "SELECT GET_LOCK('a', 1)"],
  ['N.O.p', "SELECT RELEASE_LOCK('a')"],
  ['N....', 'USE shop'],
  ['.T..P', 'LOCK TABLES t READ'],
  ['.T.RP', 'LOCK TABLES t WRITE'],
  ['....P', 'BEGIN'],
  ['N....', 'SAVEPOINT s'],
  ['....P', 'COMMIT'],
  ['.T.RP', 'INSERT INTO t VALUES (1)'],
  ['.T.RP', "LOAD DATA INFILE 'f' INTO TABLE t"],
  ['.T..P', 'CALL p()'],
  ['.T.RP', 'CREATE TABLE t (a int)'],
  ['.T..P', 'CREATE TEMPORARY TABLE t (a int)'],
  ['N....', 'SET @a = 1; SET @b = 2'],
  ['.T..P', 'SET @a = 1; SELECT * FROM t'],
  ['..O.p', 'SELECT * FROM ??'],
  ['.T..P', ''],
])('on MySQL, %s: %s', (expected, text) => {
  expect(lettersOf(new Classifier().classify(text), text)).toBe(expected)
})

test('only the classifiers and data-access.ts name the facts', () => {
  const src = join(import.meta.dirname, '../../..')
  const namesFact = file => /\b(dataAccess|needsWritableServer|isProvenRead)\b/.test(readFileSync(join(src, file), 'utf8'))
  const files = globSync('**/*.ts', {
    cwd: src,
    exclude: ['**/*.test.ts', '**/classified.ts', 'engines/{mysql,postgres}/statement/**'],
  })

  expect(files.filter(namesFact)).toEqual([join('engines', 'sql', 'statement', 'data-access.ts')])
})
