import { expect, test } from 'vitest'
import { skim } from './skim.ts'

test.each([
  ['/* page */ -- list\n (SELECT 1); ', 'read'],
  ['with a as (table b) select updated from a', 'read'],
  ['with a as (delete from b returning *) table a', 'write'],
  ['INSERT INTO a VALUES (1)', 'write'],
  ['select 1;; commit', undefined],
  ['/* /* */ select */ commit', undefined],
  ['/*! create table a */ select 1', undefined],
  ['-- a\rcreate table a as\nselect 1', undefined],
  ['select pg_advisory_lock(1)', undefined],
  ['select 1 into @a', undefined],
  ['select 1 /* tidemark: primary */', undefined],
  ['create view a as select 1', undefined],
])('%j looks like: %s', (text, kind) => {
  expect(skim(text)).toBe(kind)
})
