import { describe, expect, test } from 'vitest'
import { textMayWrite } from '../../sql/statement/data-access.ts'
import { Classifier } from './classifier.ts'

const classify = (text: string) => new Classifier().classify(text)
const facts = (text: string) => classify(text).statement

test.each([
  'SELECT 1;',
  '(select a from t) union (select b from u) order by 1',
  'select count(*), max(`t`.`id`), t.update, t.lock, `for` from `t` where a in (?, ?) and not (b like :b)',
  'with recursive c (n, m) as (select 1, 2), d(x) as (select 3) select * from c, d',
  "select replace(a, 'x', 'y'), insert(a, 1, 2, 'z'), substring(a from 1 for 2), cast(a as decimal(10,2)) from t",
  'select * from (select 1) d (a) join t use index for join (i) using (a)',
  'select row_number() over (partition by a order by b) from t',
  "select 'delete; @a := f()', \"into\", 'it''s' # for update\n -- lock\n /* get_lock() */",
  'select /*+ MAX_EXECUTION_TIME(10) */ 1--1',
  "select * from t where name = 'O\\'Brien' and path = 'c:\\\\'",
  'select a->>"$.b", 1.5e3, .5, t.1a from t',
  'select ?? from ?? where ?',
  'select 1; select 2',
  "select convert_tz(ifnull(a, b), @@session.time_zone, '+00:00'), convert_tz(a, 'UTC', @@time_zone), t.match from t",
  'table t',
  'show full columns from t',
  'describe t',
  'explain select * from t',
])('a replica may run %s', text => {
  expect(classify(text)).toMatchObject({ standby: true, state: 'none', isProvenRead: true, forced: false })
})

test.each([
  ['select * from t for update', 'read', 'none', false],
  ['select * from t where a=1.for share', 'read', 'none', false],
  ['select * from t lock in share mode', 'read', 'none', false],
  ['/* tidemark: primary */ select 1', 'read', 'none', false],
  ['select @a', 'read', 'reads', false],
  ['select @`a b`', 'read', 'reads', false],
  ['select @@time_zone', 'read', 'reads', false],
  ["select convert_tz(a, 'UTC', 'CET'), concat(a, @@time_zone) from t", 'read', 'reads', false],
  ["select convert_tz(a, ifnull(b, @@time_zone), 'UTC') from t", 'read', 'reads', false],
  ["select convert_tz(a, @@global.time_zone, 'UTC') from t", 'read', 'reads', false],
  ["select * from t where match a against ('b')", 'read', 'none', false],
  ['select last_insert_id ()', 'read', 'reads', false],
  ['select connection_id/**/()', 'read', 'reads', false],
  ['select sql_calc_found_rows * from t limit 1', 'read', 'reads', false],
  ['select * from `information_schema`.processlist', 'read', 'reads', false],
  ['show variables', 'read', 'reads', false],
  ['show tables from performance_schema', 'read', 'reads', false],
  ['explain for connection 7', 'read', 'reads', false],
  ['select @a := 1', 'read', 'leaves', false],
  ['select 1e0into @a', 'read', 'leaves', false],
  ["select get_lock('a', 1)", 'read', 'leaves', false],
  ['select 1--f()', 'read', 'leaves', true],
  ['select app.concat(1)', 'read', 'leaves', true],
  ['select `f`(1)', 'read', 'leaves', true],
  ['select "f"(1)', 'read', 'leaves', true],
  ['select ??(1)', 'read', 'leaves', true],
  ['select größe(1) as a', 'read', 'leaves', true],
  ['with c as (select f(a)) select * from c', 'read', 'leaves', true],
  ['select next value for s', 'read', 'leaves', true],
  ['show tables where f()', 'read', 'leaves', true],
  ['insert into app.t (a) values (now()) as n (b) on duplicate key update a = values(a)', 'write', 'none', true],
  ['insert into ?? (a) values (?)', 'write', 'none', true],
  ['replace t (a) value (1)', 'write', 'none', true],
  ['with c as (select 1) delete from t', 'write', 'none', true],
  ['explain analyze update t, u set a = 1', 'write', 'none', true],
  ['insert into t values (last_insert_id())', 'write', 'reads', true],
  ['update t set a = f(a)', 'write', 'leaves', true],
  ['update t set a = (@a := a)', 'write', 'leaves', true],
  ['select 1; delete from t', 'write', 'none', true],
  ['create temporary table t (a int)', 'write', 'leaves', true],
  ['set @a = 1', 'session', 'leaves', false],
  ['set @a = f()', 'session', 'leaves', true],
  ['use other', 'session', 'leaves', false],
  ['savepoint a', 'session', 'none', false],
  ['rollback work to savepoint a', 'session', 'none', false],
  ['set statement max_statement_time = 1 for delete from t', 'unknown', 'leaves', true],
  ['call p()', 'unknown', 'leaves', true],
  ['lock tables t read', 'unknown', 'leaves', true],
  ['begin not atomic select 1', 'unknown', 'leaves', true],
  ['commit release', 'unknown', 'leaves', true],
  ['/*!50000 create table u */ select 1', 'unknown', 'leaves', true],
  ['select 1 /*!50000 into @a */', 'unknown', 'leaves', true],
  ['-- nothing', 'unknown', 'leaves', true],
])('the primary runs %s', (text, kind, state, mayWrite) => {
  expect(classify(text)).toMatchObject({ standby: false, state, statement: { kind } })
  expect(textMayWrite(classify(text).statement)).toBe(mayWrite)
})

describe('a string whose end depends on the sql_mode', () => {
  test('hides no call from NO_BACKSLASH_ESCAPES', () => {
    expect(classify("select 'a\\', f() -- '")).toMatchObject({ standby: false, state: 'leaves' })
  })

  test('hides no call from ANSI_QUOTES', () => {
    expect(classify(`select '\\'' as "a\\", f() -- "`)).toMatchObject({ standby: false, state: 'leaves' })
  })

  test('hides no statement that runs before a broken one', () => {
    expect(facts("select 'a\\'; delete from t; select '")).toMatchObject({ kind: 'unknown' })
  })
})

test.each([
  ['BEGIN;', { kind: 'begin', transactionAfter: 'open', readOnly: false, mayCommit: true }],
  ['start transaction with consistent snapshot, read only', { kind: 'begin', readOnly: true }],
  ['start transaction read write', { kind: 'begin', needsPrimary: true }],
  ['set transaction isolation level read committed, read only', { setsNextTransaction: true, readOnly: true }],
  ['set transaction isolation level serializable', { setsNextTransaction: true, needsPrimary: true }],
  ['set session transaction read only', { setsNextTransaction: false, leavesState: true }],
  ['set @@session.autocommit = 1', { kind: 'session', mayCommit: true }],
  ['commit work', { kind: 'end', commits: true, transactionAfter: 'closed' }],
  ['commit and chain', { kind: 'end', commits: true, transactionAfter: 'open' }],
  ['rollback and no chain', { kind: 'end', commits: false, mayCommit: false, transactionAfter: 'closed' }],
  ['alter table t add b int', { mayCommit: true, transactionAfter: 'closed', changesCatalog: true }],
  ['start transaction read only; select 1', { kind: 'write', isMulti: true, readOnly: false, transactionAfter: 'open' }],
])('transaction control: %s', (text, expected) => {
  expect(facts(text)).toMatchObject(expected)
})

test.each(['select found_rows()', 'select row_count()', 'show warnings', 'show count(*) errors', 'select @@warning_count'])(
  '%s looks back',
  text => expect(facts(text)).toMatchObject({ looksBack: true, state: 'reads' }),
)

test('only a comment at the very beginning sends a statement to a replica', () => {
  expect(classify('/* tidemark: replica */ select f()')).toMatchObject({ standby: true, forced: true, state: 'leaves' })
  expect(classify('# tidemark: replica\ncall report()').standby).toBe(true)
  expect(classify('select f() /* tidemark: replica */').standby).toBe(false)
  expect(classify("select '/* tidemark: primary */'").standby).toBe(true)
  expect(classify('/* tidemark: replica */ delete from t').standby).toBe(false)
})

test('a text that a replica has refused counts as a write, until the schema changes', () => {
  const classifier = new Classifier()
  classifier.rememberPrimary('select * from v')
  expect(classifier.classify('select * from v')).toMatchObject({ standby: false, isProvenRead: false })
  classifier.invalidate()
  expect(classifier.classify('select * from v').standby).toBe(true)
})

test('the words of a text include every name, or are not known', () => {
  expect(facts("select 'x' from App.`A``b` where c in (select 1 from V)").words).toEqual(
    expect.arrayContaining(['app', 'a`b', 'c', 'v']),
  )
  expect(facts('select 1 from ??').words).toBeUndefined()
})

test('the cache is bounded', () => {
  const classifier = new Classifier()
  for (let i = 0; i < 6_000; i++) classifier.classify(`select ${i}`)
  expect(classifier.size).toBeLessThanOrEqual(5_000)
  for (let i = 0; i < 200; i++) classifier.classify(`select ${i}, '${'x'.repeat(60_000)}'`)
  expect(classifier.size).toBeLessThan(200)
})

test('what is no text, or a huge one, goes to the primary', () => {
  expect(new Classifier().classify(undefined).statement.kind).toBe('unknown')
  expect(facts(`select '${'x'.repeat(300_000)}'`)).toMatchObject({ kind: 'read', replica: false, dataAccess: 'may-write' })
})

test.each(['select 1 /*!50000 for update */', 'select 1 /*M! , f() */', "select 'open"])('%s counts like a long read', text => {
  const statement = { kind: 'read', isSkimmed: true, dataAccess: 'may-write' }
  expect(classify(text)).toMatchObject({ statement, standby: false, isProvenRead: false, state: 'leaves' })
})

test('texts that differ only in values and comments share one verdict, and a refusal', () => {
  const classifier = new Classifier()
  const first = classifier.classify("select * from v where a in (7) and b = 'x' /* trace 1 */")
  expect(classifier.classify("select * from v where a in (8, 9) and b = 'it''s' /* trace 2 */")).toBe(first)

  classifier.rememberPrimary('select * from v where a = 7')
  expect(classifier.classify('select * from v where a = 8').standby).toBe(false)
})

test.each(['t2', '2t', '`2`', '"2"', 'app.2'])('the digits of the name %s are not a value', name => {
  expect(facts(`select * from ${name}`).words?.at(-1)).toContain('2')
})

test.each([
  ['create temporary table t (a int)', false],
  ['create or replace temporary table t select 1', false],
  ['select 1; drop temporary table if exists t', false],
  ['create view temporary as select 1', true],
  ['drop table temporary', true],
  ['create temporary table t (a int); create view v as select 1', true],
])('changes the catalog: %s: %s', (text, changesCatalog) => {
  expect(facts(text)).toMatchObject(changesCatalog ? { changesCatalog } : { changesCatalog, hasTemporaryDdl: true })
})

test.each([
  ['select * from t for update nowait', 'refuses'],
  ['select * from t where a in (select a from u for update) for share', 'refuses'],
  ['lock tables t read, u write', 'refuses'],
  ['explain select * from t for update', 'reads'],
  ['select * from t lock in share mode', 'reads'],
  ['select * from t where match (a) against (?)', 'reads'],
  ['delete from t where match (a) against (?)', 'refuses'],
  ["show replica status for channel 'a'", 'checks the lag'],
  ["show slave 'a' status", 'checks the lag'],
  ['show all slaves status', 'checks the lag'],
  ['select now() - a from `performance_schema`.`replication_applier_status_by_worker`', 'checks the lag'],
  ['select f() from t for share', 'moves'],
  ['select @a from t for share', 'moves'],
  ['select * from performance_schema.threads', 'moves'],
  ['show replica status; set @a = 1', 'moves'],
  ['show status', 'moves'],
])('given %s, the replica pool %s', (text, expected) => {
  const { needsWritableServer, suitsReadPool, showsReplication } = facts(text)
  const onReplica = showsReplication ? 'checks the lag' : 'reads'

  expect(needsWritableServer ? 'refuses' : suitsReadPool ? onReplica : 'moves').toBe(expected)
})

test.each([
  ['select * from logins where expires_at > NOW()', true],
  ['select current_date', true],
  ['select is_valid(1)', true],
  ["select * from logins where note = 'now()'", false],
])('%s may read the clock: %s', (text, usesClock) => {
  expect(classify(text).usesClock).toBe(usesClock)
})
