/** The application's database, and its migrations. */

const ROWS = `(1, 0, 50, 'postgres', '2024-01-01 00:00Z', '1 day 2 hours', 0.1, '\\x01ff'),
  (2, 1, 500, 'pasta', '2024-01-02 00:00Z', '-3 months', 1 / 3.0, 'abc'),
  (3, 0, 70, 'a\\b', '2024-02-01 00:00Z', '5 minutes', 1e100, ''), (4, 1, null, 'é', null, null, null, null)`

const TENANT = "current_setting('app.tenant', true)"

const tenantTable = (
  name: string,
  policy: string,
) => `create table ${name} (id int primary key, owner int, tenant text, body text);
  insert into ${name} values (1, 0, 'ann', 'a'), (2, 0, 'bob', 'b'), (3, 1, 'ann', 'c'), (4, 1, 'bob', 'd'), (5, 1, 'eve', 'e');
  alter table ${name} enable row level security; create policy own on ${name} using (${policy})`

const plpgsql = (head: string, body: string) => `create or replace function ${head} language plpgsql as $$ begin ${body}; end $$`

const triggerTable = (name: string, body: string) => `create table ${name} (id int, who text);
  ${plpgsql(`on_${name}() returns trigger`, `${body}; return new`)};
  create trigger fires before insert on ${name} for each row execute function on_${name}()`

export const ROLES = `create role reader; create role auditor bypassrls; create role app login password 'app' in role reader, auditor;
  create schema ext; grant usage on schema ext to public; create extension pg_trgm schema ext`

export const SCHEMA = `drop schema if exists public, other cascade; create schema public; create schema other;
  alter role app reset all; alter database postgres reset all; grant reader to app;
  create table one as select 1 as n;
  create table items (id int primary key, owner int, price bigint, label text, at timestamptz, span interval, ratio float8, bytes bytea);
  insert into items values ${ROWS};
  create table other.items as select * from items where id > 2;
  create function current_tenant() returns text stable language sql as $$ select ${TENANT} $$;
  ${tenantTable('docs', `tenant = ${TENANT}`)};
  ${tenantTable('notes', "coalesce(current_tenant(), '') in ('', tenant)")};
  ${tenantTable('memos', "tenant = current_setting('app.' || 'tenant', true)")};
  ${tenantTable('files', "tenant = case current_user when 'reader' then 'bob' else 'ann' end")};
  create view my_docs with (security_invoker) as select id, tenant from docs;
  create view in_region as select id, tenant from files where tenant = current_setting('app.region', true);
  ${plpgsql('count_docs() returns bigint stable', 'return (select count(*) from public.docs)')};
  create function docs_of_eve() returns bigint stable set app.tenant = 'eve' language sql as 'select count(*) from public.docs';
  create function become(who text, is_local bool) returns text language sql as $$ select set_config('app.tenant', who, is_local) $$;
  ${plpgsql('become_computed(who text) returns text', "return set_config('app.' || 'tenant', who, false)")};
  ${plpgsql('become_dynamic(who text) returns text', "execute format('set app.tenant = %L', who); return who")};
  ${plpgsql('become_stable(who text) returns text stable', "return set_config('app.tenant', who, false)")};
  ${plpgsql('travel() returns int', "set timezone = 'America/Lima'; return 1")};
  ${plpgsql('greet(who text) returns text stable', 'return who')};
  ${plpgsql('other.greet(who text) returns text', "return set_config('app.tenant', who, false)")};
  ${triggerTable('stamps', 'new.who = upper(new.who)')};
  ${triggerTable('visits', "perform set_config('app.tenant', new.who, false)")};
  ${triggerTable('calls', 'perform public.become(new.who, true)')};
  grant usage on schema public, other to public; grant all on all tables in schema public, other to public`

const TABLES = ['items', 'docs', 'notes', 'memos', 'files', 'stamps', 'visits', 'calls']

/** One row for each stored row. */
export const STORED = `${[...TABLES.map(name => `public.${name}`), 'other.items']
  .map(name => `select '${name} ' || t::text from ${name} t`)
  .join(' union all ')} order by 1`

export const COLUMN_MIGRATIONS = [
  ...['double precision', 'double precision', 'bigint', 'int', 'numeric'].map(
    type => `alter table items alter price type ${type}`,
  ),
  ...['varchar(40)', 'text'].map(type => `alter table items alter label type ${type}`),
  'alter table items alter at type timestamp',
  'alter table items add extra int default 7',
  'alter table items drop extra',
  'alter table items rename span to period',
  'alter table items rename period to span',
]

/** These change which settings a statement reads or makes, or who may run it. */
export const CODE_MIGRATIONS = [
  "alter policy own on docs using (tenant = current_setting('app.region', true))",
  `alter policy own on files using (tenant = ${TENANT})`,
  "create or replace function current_tenant() returns text stable language sql as $$ select current_setting('app.region', true) $$",
  plpgsql('on_stamps() returns trigger', "perform set_config('app.tenant', new.who, false); return new"),
  plpgsql('greet(who text) returns text stable', "return who || current_setting('app.region', true)"),
  `alter table items enable row level security; create policy own on items using (owner = 0 or ${TENANT} = 'ann')`,
  'alter table docs disable row level security',
  'alter table items set schema ext; alter table other.items set schema public; alter table ext.items set schema other',
  'revoke select on docs from public',
  'revoke reader from app',
]

export const loginTrigger = (name: string, value: string) => `drop event trigger if exists on_login;
  ${plpgsql('on_login() returns event_trigger', `if session_user = 'app' then perform set_config('${name}', '${value}', false); end if`)};
  create event trigger on_login on login execute function on_login()`
