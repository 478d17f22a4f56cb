import { expect, test } from 'vitest'
import { Classifier } from './classifier.ts'

const onlyLeavesState = (text: string) => new Classifier().classify(text).statement.onlyLeavesState === true

test.each([
  'SET NAMES utf8mb4',
  'SET @a = (SELECT max(id) FROM notes); SET autocommit = 0',
  'SET ROLE staff',
  'USE `other`',
  'SELECT @a := 1',
  'SELECT id INTO @id FROM notes LIMIT 1',
  "DO GET_LOCK('job', 0)",
  'FLUSH TABLES WITH READ LOCK',
  "XA START 'a'",
  "PREPARE p FROM 'SELECT 1'",
  'HANDLER app.notes OPEN',
  'CREATE OR REPLACE TEMPORARY TABLE a (id int)',
])('%s only leaves state', text => {
  expect(onlyLeavesState(text)).toBe(true)
})

test.each([
  'SET GLOBAL read_only = 1',
  'SET @@global.read_only = 1',
  'SET PERSIST_ONLY read_only = 1',
  "SET PASSWORD = 'a'",
  'SET DEFAULT ROLE staff TO ann',
  'SET STATEMENT max_statement_time = 1 FOR SELECT 1',
  'SET SESSION wait_timeout = DEFAULT',
  'SET foreign_key_checks = 0; DELETE FROM notes; SET foreign_key_checks = 1',
  'SELECT @row := @row + 1 FROM notes',
  "SELECT id INTO OUTFILE 'a' FROM notes",
  "SELECT RELEASE_LOCK('job')",
  'UNLOCK TABLES',
  'FLUSH PRIVILEGES',
  'DROP TEMPORARY TABLE IF EXISTS a',
  'CREATE TABLE temporary (id int)',
])('%s needs no later statement', text => {
  expect(onlyLeavesState(text)).toBe(false)
})
