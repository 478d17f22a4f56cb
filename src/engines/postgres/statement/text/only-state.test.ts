import { beforeAll, expect, test } from 'vitest'
import { loadParser } from '../parser/parser.ts'
import { analyse } from './analyse.ts'
import { stateWithoutParser } from './only-state.ts'

beforeAll(loadParser)

const USUAL = [
  'SET ROLE ann',
  "set time zone 'UTC';",
  'SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY',
  'SELECT set_config($1, $2, false)',
  'select pg_try_advisory_lock(id) from jobs',
  'LISTEN news',
  'CREATE TEMPORARY TABLE a AS SELECT 1',
]

const OTHERS = [
  "SET ROLE ann; SET search_path = ann; SELECT set_config('a.b', lower($1), false)",
  'BEGIN; SET ROLE ann; COMMIT',
  'SELECT setseed(0.5)',
  'SELECT 1 AS n INTO TEMP a',
  'DECLARE c CURSOR WITH HOLD FOR SELECT 1',
]

const HARMLESS = [
  'SET LOCAL ROLE ann',
  'SET TRANSACTION READ ONLY',
  'SET CONSTRAINTS ALL DEFERRED',
  'SET search_path TO DEFAULT',
  'RESET ROLE',
  'DISCARD ALL',
  'UNLISTEN *',
  'PREPARE p AS SELECT 1',
  'DROP TABLE IF EXISTS pg_temp.a',
  "SELECT set_config('a.b', 'c', true)",
  "SELECT set_config('a.b', 'c', false), * FROM notes",
  'SELECT pg_advisory_xact_lock(1)',
  'SELECT pg_advisory_unlock(1)',
  'SELECT pg_advisory_lock(1), pg_advisory_unlock(1)',
  'SET search_path TO ann; SELECT * FROM notes',
  'SET ROLE ann; DELETE FROM notes; SET ROLE bob',
  'CREATE TEMP TABLE a (id int); INSERT INTO notes TABLE a',
  "ALTER ROLE ann SET search_path = 'ann'",
]

test.each([...USUAL, ...OTHERS])('%s only leaves state', text => {
  expect(analyse(text).onlyLeavesState).toBe(true)
})

test.each(USUAL)('%s is recognized without the parser', text => {
  expect(stateWithoutParser(text).onlyLeavesState).toBe(true)
})

test.each(HARMLESS)('%s needs no later statement', text => {
  expect([analyse(text).onlyLeavesState, stateWithoutParser(text).onlyLeavesState]).toEqual([false, false])
})

test.each(['BEGIN', 'start transaction; DELETE FROM a', 'BEGIN; DELETE FROM a; COMMIT', 'BEGIN; DELETE FROM a; END;'])(
  'whether %s leaves a transaction open is known without the parser',
  text => expect(stateWithoutParser(text).transactionAfter === 'open').toBe(analyse(text).transactionAfter === 'open'),
)
