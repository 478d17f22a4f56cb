import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { catalogFor } from '../../../../../proof/fuzz/sql/read-catalog.ts'
import { type Cluster, startCluster } from '../../../../testing/index.ts'
import { loadParser } from '../parser/parser.ts'
import { analyse } from '../text/analyse.ts'
import { type StateUse, stateUse } from './state-use.ts'

// Which connection state a statement may read or leave, by its text and a real catalog.

let cluster: Cluster
let client: pg.Client

beforeAll(async () => {
  await loadParser()
  cluster = await startCluster({ replicas: 0 })
  client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query(`
    create table docs (id serial primary key, tenant text default 'a', at timestamptz default now());
    create unlogged table sessions (id text);
    create view doc_count as select count(*) from docs;
    create function set_tenant(t text) returns void language sql as $$ select set_config('app.tenant', t, false) $$;
    create function mislabelled(t text) returns text language sql stable as $$ select set_config('app.tenant', t, false) $$;
    create function passes_on(t text) returns text language plpgsql stable as $$ begin return mislabelled(t); end $$;
    create function spells(t text) returns text language plpgsql stable as $$
      declare r text; begin execute 'select set_' || 'config(''app.tenant'', $1, false)' into r using t; return r; end $$;
    create function plus(n int, t text) returns text language sql stable as $$ select passes_on(t) $$;
    create operator ||| (leftarg = int, rightarg = text, function = plus);
    create function my_pid() returns int language sql stable as $$ select pg_backend_pid() $$;
    create function returns_nothing(t text) returns void language plpgsql stable as $$ begin end $$;
    create function atomic(t text) returns text language sql stable begin atomic; select set_config('app.tenant', t, false); end;
    create function tenant() returns text language sql stable as $$ select current_setting('app.tenant', true) $$;
    create table parents (id int primary key);
    create table children (parent int references parents on delete cascade) partition by range (parent);
    create table young partition of children default;
    create function touch() returns trigger language plpgsql as $$ begin return new; end $$;
    create trigger touch before insert or delete on young for each row execute function touch()`)
})

afterAll(async () => {
  await client?.end()
  await cluster?.close()
})

const useOf = async (text: string) => stateUse(analyse(text), await catalogFor(client, text))

test.each<[StateUse, readonly string[]]>([
  [
    'none',
    [
      'select * from docs where tenant = tenant() order by at',
      'select * from doc_count',
      'select id from sessions',
      "select set_config('app.tenant', 'a', true)",
      'show search_path',
      'begin',
      'begin read only',
      'commit',
      'savepoint here',
      "set local app.tenant = 'a'",
      'declare c cursor for select * from docs',
    ],
  ],
  [
    'sequences',
    [
      'insert into docs (tenant) values ($1) returning id',
      'update docs set tenant = $1 where id = $2',
      'delete from docs',
      'insert into parents values (1)',
      'insert into sessions values ($1)',
      "select nextval('docs_id_seq')",
      'select * from docs for update skip locked',
    ],
  ],
  [
    'any',
    [
      // A trigger counts, whatever its code does.
      'insert into young values (1)',
      'insert into children values (1)',
      'delete from parents',
      "select set_tenant('a')",
      "select mislabelled('a')",
      "select returns_nothing('a')",
      "select passes_on('a')",
      "select spells('a')",
      "select 1 ||| 'a'",
      'select my_pid()',
      "update pg_settings set setting = 'a' where name = 'search_path'",
      "select atomic('a')",
      "select set_config('app.tenant', 'a', false)",
      "select set_config('app.tenant', 'a', $1)",
      "insert into docs (tenant) values (mislabelled('a'))",
      "declare c cursor for select set_tenant('a')",
      'select pg_backend_pid()',
      'table pg_cursors',
      'table pg_prepared_statements',
      'select pg_listening_channels()',
      'select lastval()',
      "insert into docs (id) values (currval('docs_id_seq'))",
      'select pg_advisory_lock(1)',
      "do $$ begin perform set_config('app.tenant', 'a', false); end $$",
      "call anything('a')",
      "set app.tenant = 'a'",
      "/* tidemark: replica */ select set_tenant('a')",
      'prepare p as select 1',
      'listen here',
      'create temporary table t (id int)',
      'select unheard_of(1)',
      'select from from',
    ],
  ],
])('%s', async (use, texts) => {
  for (const text of texts) expect(await useOf(text), text).toBe(use)
})

test.each([
  ['a default', "alter table docs alter tenant set default mislabelled('a')", "alter table docs alter tenant set default 'a'"],
  [
    'a default that calls set_config itself',
    "alter table docs alter tenant set default set_config('app.tenant', 'a', false)",
    "alter table docs alter tenant set default 'a'",
  ],
  ['a policy', 'alter table docs enable row level security', 'alter table docs disable row level security'],
  [
    'a constraint',
    'alter table docs add constraint c check (passes_on(tenant) is not null)',
    'alter table docs drop constraint c',
  ],
  ['a domain', 'create domain d as text check (tenant() = value); alter table docs add more d', 'drop domain d cascade'],
  ['an operator', "alter table docs alter tenant set default 1 ||| 'a'", "alter table docs alter tenant set default 'a'"],
  ['a rule', "create rule r as on insert to docs do also select set_config('a.b', 'a', false)", 'drop rule r on docs'],
])('a write leaves state through %s', async (_, make, drop) => {
  const insert = 'insert into docs default values'
  expect(await useOf(insert)).toBe('sequences')
  await client.query(make)
  try {
    expect(await useOf(insert)).toBe('any')
  } finally {
    await client.query(drop)
  }
})

const SETS = "set_config('app.tenant', 'a', false)"
const stable = (head: string, body: string) => `create function ${head} returns text language sql stable as $$ ${body} $$;`

// Each case creates `helper()`, which reaches the SQL expression `effect` indirectly. A harmless expression is the control.
test.each<[string, (effect: string) => string]>([
  ['a name beyond ASCII', effect => stable('Définir()', `select ${effect}`) + stable('helper()', 'select Définir()')],
  ['a quoted name', effect => stable('"Be ""it""--!"()', `select ${effect}`) + stable('helper()', 'select "Be ""it""--!"()')],
  ['code between comments', effect => stable('helper()', `/* one */ select ${effect} /* two */`)],
  ['code behind dashes in a text', effect => stable('helper()', `select '--' || ${effect}`)],
  ['code behind dashes in dollar quotes', effect => stable('helper()', `select $q$--$q$ || ${effect}`)],
  ['code behind an escaped quote', effect => stable('helper()', `select E'it\\'s' || '--' || ${effect}`)],
  ['code behind a carriage return', effect => stable('helper()', `-- one\rselect ${effect}`)],
  ['nested comments', effect => stable('f()', `select ${effect}`) + stable('helper()', 'select f /* a /* b */ c */ ()')],
  ['an attribute of a number', effect => stable('f(int)', `select ${effect}`) + stable('helper()', 'select (1).f')],
  [
    'views',
    effect =>
      `create view a as select ${effect} || 'execute' as x; create view b as table a; ${stable('helper()', 'select x from b')}`,
  ],
  [
    'a policy',
    effect => `create table t (x text); alter table t enable row level security; create policy p on t using (${effect} = x);
      ${stable('helper()', 'select x from t')}`,
  ],
  [
    'a call as an attribute',
    effect => stable('enter(docs)', `select ${effect}`) + stable('helper()', 'select docs.enter from docs'),
  ],
  ['a default argument', effect => stable(`f(text default ${effect})`, 'select $1') + stable('helper()', 'select f()')],
  ['a domain', effect => `create domain d as text check (${effect} = value); ${stable('helper()', "select 'a'::d")}`],
  [
    'an operator',
    effect => `${stable('f(int)', `select ${effect}`)} create operator !? (rightarg = int, function = f);
      ${stable('helper()', 'select !? 1')}`,
  ],
  [
    'an aggregate',
    effect => `${stable('f(text, int)', `select ${effect}`)} create aggregate g(int) (sfunc = f, stype = text);
      ${stable('helper()', 'select g(1)')}`,
  ],
])('a STABLE helper that sets the tenant through %s leaves state', async (_, way) => {
  const useWith = async (effect: string) => {
    try {
      await client.query(`begin; ${way(effect)}`)
      return await useOf('select helper()')
    } finally {
      await client.query('rollback')
    }
  }
  expect([await useWith(SETS), await useWith('tenant()')]).toEqual(['any', 'none'])
})
