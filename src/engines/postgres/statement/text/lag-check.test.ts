import { beforeAll, expect, test } from 'vitest'
import { loadParser } from '../parser/parser.ts'
import { analyse } from './analyse.ts'

beforeAll(() => loadParser())

test.each([
  'select pg_is_in_recovery()',
  'select coalesce(round(extract(epoch from now() - pg_catalog.pg_last_xact_replay_timestamp())), 0)::float',
  'select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end',
  'with receiver as (select * from pg_stat_wal_receiver) select count(*) from receiver',
])('%s is a lag check', text => {
  expect(analyse(text).showsReplication).toBe(true)
})

test.each([
  'select now()',
  'select * from pg_stat_replication',
  'select title, pg_is_in_recovery() from notes',
  'select balance(), pg_is_in_recovery()',
  'select app.round(1), pg_is_in_recovery()',
  "select current_setting('app.tenant'), pg_is_in_recovery()",
  'select * from app.pg_stat_wal_receiver',
  'select pg_last_wal_replay_lsn() into positions',
])('%s is no lag check', text => {
  expect(analyse(text).showsReplication).toBe(false)
})
