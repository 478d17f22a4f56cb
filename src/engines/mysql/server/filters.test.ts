import { expect, test } from 'vitest'
import { filtersIn, mayDrop } from './filters.ts'

const TABLES = ['app.logins', 'app.log_a', 'app.logXa', 'app.Photos', 'other.photos']

test.each([
  [{ Replicate_Ignore_Table: 'mysql.plugin,app.photos' }, ['app.Photos'], true],
  [{ Replicate_Ignore_Table: 'app.log_a' }, ['app.log_a'], true],
  [{ Replicate_Wild_Ignore_Table: 'a%.log\\_%' }, ['app.log_a'], true],
  [{ Replicate_Wild_Ignore_Table: 'mysql%.%' }, [], false],
  [{ Replicate_Do_Table: 'mysql.plugin' }, TABLES, true],
  [{ Replicate_Do_Table: 'app.logins,app.photos' }, TABLES.slice(1), true],
  [{ Replicate_Wild_Do_Table: 'app.%' }, ['other.photos'], false],
  [{ Replicate_Do_DB: 'app' }, ['other.photos'], false],
  [{ Binlog_Ignore_DB: 'other' }, ['other.photos'], false],
  // A statement of the application is filtered by its default database, whichever table it changes.
  [{ Binlog_Do_DB: 'other' }, TABLES, true],
  [{ Replicate_Rewrite_DB: '(other,copy)' }, ['other.photos'], false],
  [{ Replicate_Rewrite_DB: 'other->copy' }, ['other.photos'], false],
  [{ Replicate_Ignore_Domain_Ids: '3' }, TABLES, true],
])('%j drops %j', (row, dropped, dropsInApp) => {
  const [filter, ...others] = filtersIn([{ Replicate_Do_DB: '', Source_Host: 'one', ...row }, { Replicate_Do_DB: '' }])
  expect(others).toEqual([])
  expect(TABLES.filter(name => mayDrop(filter!, 'app', ...(name.split('.') as [string, string])))).toEqual(dropped)
  expect(mayDrop(filter!, 'app', 'app')).toBe(dropsInApp)
})

test.each([
  ['RDS', { Replicate_Ignore_Table: 'mysql.rds_sysinfo,innodb_memcache.cache_policies' }],
  ['Azure', { Replicate_Ignore_Table: 'mysql.plugin', Replicate_Wild_Ignore_Table: 'mysql.\\_\\_%' }],
])('the rules of %s do not count, but another rule beside them does', (_provider, row) => {
  expect(filtersIn([row])).toEqual([])
  expect(filtersIn([{ ...row, Replicate_Ignore_DB: 'other' }])).toEqual([{ replicate_ignore_db: 'other' }])
})
