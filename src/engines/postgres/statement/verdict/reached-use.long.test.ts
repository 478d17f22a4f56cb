import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { catalogFor } from '../../../../../proof/fuzz/sql/read-catalog.ts'
import { type Cluster, startCluster } from '../../../../testing/index.ts'
import { loadParser } from '../parser/parser.ts'
import { ClassifiedStatement } from '../statement-cache.ts'
import { analyse } from '../text/analyse.ts'
import { leavesMoreThan } from './reached-use.ts'

// Which settings a statement reads and what it leaves, by its text and a real catalog.

let cluster: Cluster
let client: pg.Client

beforeAll(async () => {
  await loadParser()
  cluster = await startCluster({ replicas: 0 })
  client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query(`
    create extension pg_trgm; create extension citext; create extension "uuid-ossp"; create extension moddatetime;
    create role reader login password 'pw';
    create function tenant() returns text language sql stable as $$ select current_setting('App.Tenant', true) $$;
    create function unlabelled() returns text language sql as $$ select current_setting('app.user', true) $$;
    create function named(n text) returns text language sql stable as $$ select current_setting('app.' || n) $$;
    create function enter() returns text language sql as $$ select set_config('app.tenant', 'a', false) $$;
    create table plain (id int primary key, name citext);
    create table docs (id uuid default uuid_generate_v4(), tenant text default tenant(), at timestamptz);
    alter table docs enable row level security;
    create policy own on docs using (tenant = current_setting('app.tenant'));
    create trigger stamp before update on docs for each row execute function moddatetime(at);
    create table notes (author text); alter table notes enable row level security;
    create policy own on notes using (author = unlabelled());
    create view recent as select * from docs where at > now() - interval '1 day';
    create view names as select name from plain;
    create table audit (id int); create table written (id int, at timestamptz)`)
})

afterAll(async () => {
  await client?.end()
  await cluster?.close()
})

const classify = async (text: string, on = client) =>
  new ClassifiedStatement(analyse(text)).classifyWith(await catalogFor(on, text))
const useOf = async (text: string) => (await classify(text)).use

async function withSchema<T>(schema: string, work: () => Promise<T>): Promise<T> {
  try {
    await client.query(`begin; ${schema}`)
    return await work()
  } finally {
    await client.query('rollback')
  }
}

const trigger = (code: string, table = 'written') => `
  create or replace function on_${table}() returns trigger language plpgsql as $$ declare r record; begin ${code}; return new; end $$;
  drop trigger if exists t on ${table}; create trigger t before insert or delete on ${table} for each row execute function on_${table}();`

test.each<[string, readonly string[] | 'any']>([
  ["select * from names where name = 'a'", []],
  ["select current_setting('work_mem')", ['work_mem']],
  ['show App.Tenant', ['app.tenant']],
  ['select tenant()', ['app.tenant']],
  ["select current_setting('a.b'::text), * from recent", ['a.b', 'app.tenant']],
  ['table notes', ['app.user']],
  ['insert into docs default values', ['app.tenant']],
  ['select current_setting($1)', 'any'],
  ["select current_setting('')", 'any'],
  ["select ('a.b'::text).current_setting", 'any'],
  ["select n.named from unnest(array['a']) n", 'any'],
  ["select named('a')", 'any'],
  ["select query_to_xml('table docs', true, true, '')", 'any'],
  ['table unheard_of', 'any'],
])('%s reads %j', async (text, names) => {
  expect((await useOf(text)).readsSettings).toEqual(names)
})

test.each([
  ['begin open given for table plain; return given; end', true],
  ['begin open $1 for table plain; return null; end', true],
  ['declare c cursor for table plain; begin open c; return null; end', true],
  ['declare c refcursor; begin open c for table plain; if false then close c; end if; return c; end', true],
  ['declare c refcursor; r record; begin open c for table plain; fetch next from c into r; close c; return null; end', false],
  ['declare c cursor for table plain; begin for r in c loop end loop; return null; end', false],
  ['declare open int; begin open := case when true then open else open + 1 end; return null; end', false],
])('whether "%s" leaves a cursor in its transaction: %s', async (body, leavesCursor) => {
  const schema = `create function page(given refcursor) returns refcursor stable language plpgsql as $$ ${body} $$`
  const { use, verdict } = await withSchema(schema, () => classify("select page('p')"))

  expect([use.leaves !== 'nothing', use.dependsOnTransaction, verdict.allowed]).toEqual([leavesCursor, leavesCursor, true])
})

test('an extension in C reads its own settings, also if no session has loaded it', async () => {
  await client.query("create function alike(t text) returns bool language sql stable as $$ select t % 'pos' $$")
  const reader = new pg.Client(Object.assign(new URL(cluster.url('primary')), { username: 'reader', password: 'pw' }).href)
  await reader.connect()
  try {
    expect((await reader.query("select from pg_settings where name like 'pg_trgm.%'")).rowCount).toBe(0)
    for (const text of ["select * from plain where name::text % 'pos'", "select alike('a')"]) {
      const { use, verdict } = await classify(text, reader)
      expect(use).toMatchObject({ readsSettings: expect.arrayContaining(['pg_trgm.similarity_threshold']), leaves: 'nothing' })
      expect(use.readsSettings).not.toContain('plpgsql.variable_conflict')
      expect(verdict.allowed).toBe(true)
    }
  } finally {
    await reader.end()
  }
})

test('a library that cannot be loaded may read any setting', async () => {
  await client.query(`create function lost(text, text) returns real stable language c as '$libdir/pg_trgm', 'similarity';
    update pg_proc set probin = '$libdir/lost' where proname = 'lost'`)
  expect((await useOf("select lost('a', 'b')")).readsSettings).toBe('any')
})

test('a policy with an unlabelled helper leaves nothing, and still keeps its table from standbys', async () => {
  const { use, verdict } = await classify('table notes')
  expect([use.leaves, verdict.allowed]).toEqual(['nothing', false])
})

test.each([
  ['nothing', ['insert into docs default values', 'update docs set tenant = $1', 'commit', "set local a.b = 'c'"]],
  ['nothing', ["select set_config('a.b', $1, false)", 'select set_config($1, $2, true)', 'select pg_advisory_unlock_all()']],
  ['nothing', ["set local role a; select set_config('a.b', $1, true)", 'select pg_advisory_xact_lock(1), pg_backend_pid()']],
  ['settings', ["set a.b = 'c'", 'reset all', 'select set_config($1, $2, false)', 'select enter()']],
  ['anything', ['select pg_advisory_lock(1)', 'set seed = 0', 'listen a', 'call p()', 'create temp table t ()']],
  ['anything', ["update pg_settings set setting = ''", 'delete from names', 'select set_limit(0.1)', 'select from from']],
])('leaves %s: %j', async (leaves, texts) => {
  for (const text of texts) expect((await useOf(text)).leaves, text).toBe(leaves)
})

test.each([
  ['nothing', 'new.at = now()'],
  [
    'nothing',
    "insert into public.audit values (1) on conflict do nothing; update audit set id = 2; perform pg_notify('a', 'set')",
  ],
  ['settings', "perform set_config('a.b', 'c', true)"],
  ['settings', 'if true then set search_path = a; end if'],
  ['settings', 'reset role'],
  ['settings', 'perform enter()'],
  ['anything', 'perform pg_advisory_lock(1)'],
  ['anything', 'create temp table t ()'],
  ['anything', "execute 'select 1'"],
  ['anything', 'call p()'],
  ['anything', 'listen a'],
  ['anything', 'truncate audit'],
])('a trigger leaves %s by: %s', async (leaves, code) => {
  expect((await withSchema(trigger(code), () => useOf('insert into written values (1)'))).leaves).toBe(leaves)
})

test.each<[string, (call: string) => string, string?]>([
  [
    'a trigger of a table that a trigger writes',
    call => trigger('insert into audit values (1)') + trigger(`perform ${call}`, 'audit'),
  ],
  [
    'a default of such a table',
    call => `${trigger('update only public.audit set id = 1')} alter table audit add t text default ${call}`,
  ],
  ['a child table', call => `create table child () inherits (written); ${trigger(`perform ${call}`, 'child')}`],
  [
    'a foreign key',
    call => `alter table audit add foreign key (id) references plain on delete cascade; ${trigger(`perform ${call}`, 'audit')}`,
    'delete from plain',
  ],
  [
    'the condition of a trigger',
    call =>
      `${trigger('null')} create trigger w after insert on written for each row when (${call} = '') execute function on_written()`,
  ],
  ['a domain', call => `create domain d as text check (value = ${call}); alter table written add d d`],
  [
    'a policy for UPDATE',
    call => `alter table written enable row level security; create policy p on written for update using (${call} = '')`,
    'select * from written for share',
  ],
  [
    'an assignment cast',
    call => `create type e as enum (); create function f(e) returns bool language sql begin atomic; select ${call} = ''; end;
      create cast (e as bool) with function f as assignment`,
  ],
])('code is followed through %s', async (_, way, text = 'delete from written') => {
  const useWith = (call: string) => withSchema(way(call), () => useOf(text))
  expect((await useWith('enter()')).leaves).toBe('settings')
  expect(await useWith('tenant()')).toMatchObject({ leaves: 'nothing', readsSettings: ['app.tenant'] })
})

test('a rule is not followed, also beside a harmless trigger', async () => {
  const schema = `${trigger('null')} create rule r as on delete to written do also select 1`
  expect((await withSchema(schema, () => useOf('delete from written'))).leaves).toBe('anything')
})

test('a trigger that begins to make settings counts as new code', async () => {
  const catalogWith = (code: string) => withSchema(trigger(code), () => catalogFor(client, 'delete from written'))
  const before = await catalogWith('null')
  expect(leavesMoreThan(await catalogWith('new.at = now()'), before)).toBe(false)
  expect(leavesMoreThan(await catalogWith('perform enter()'), before)).toBe(true)
})

test.each([
  [false, ['table docs', 'table names', 'select tenant()', 'select clock_timestamp()']],
  [true, ['table recent', 'select current_date', "select 'now'::date", 'select enter()', "select set_config('a.b', '', true)"]],
])('depends on its transaction: %s', async (depends, texts) => {
  for (const text of texts) expect((await useOf(text)).dependsOnTransaction, text).toBe(depends)
})

test.each([
  [false, ['table docs', 'table names', 'select tenant()', "select set_config('a.b', '', true)"]],
  [true, ['table recent', 'select current_date', "select 'today'::date", 'select clock_timestamp()', 'table unheard_of']],
])('uses the clock: %s', async (usesClock, texts) => {
  for (const text of texts) expect((await useOf(text)).usesClock, text).toBe(usesClock)
})
