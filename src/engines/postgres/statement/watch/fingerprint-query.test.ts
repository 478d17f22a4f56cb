import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { catalogFor } from '../../../../../proof/fuzz/sql/read-catalog.ts'
import { type Cluster, startCluster } from '../../../../testing/index.ts'
import { NameList } from '../catalog/name-list.ts'
import { loadParser } from '../parser/parser.ts'
import { analyse } from '../text/analyse.ts'
import { tableScopes } from '../verdict/table-scopes.ts'
import { fingerprintQuery } from './fingerprint-query.ts'

// What the fingerprint notices, and calls that no text shows, on a real catalog.

let cluster: Cluster
let client: pg.Client

beforeAll(async () => {
  await loadParser()
  cluster = await startCluster({ replicas: 0 })
  client = new pg.Client(cluster.url('primary'))
  await client.connect()
  await client.query(`
    create table prices_1 (v int default 1 check (v > 0)); create table prices_2 (v int); create table unused (v int);
    create schema api; create schema api_next; create schema lib; create schema kinds;
    create view api.prices as table prices_1; create view api_next.prices as table prices_2;
    create function lib.rate(int) returns int stable language sql as 'select max(v) from prices_2';
    create domain kinds.amount as int; create type feature as enum ('x'); create table pages (needs feature, cost kinds.amount);
    create function is_on(feature) returns bool stable language sql as 'select exists (table prices_2)';
    create function label(feature) returns text stable language sql as 'select max(v)::text from prices_2';
    create function stamp() returns trigger language plpgsql as 'begin return new; end';
    alter table pages enable row level security; create policy own on pages using (true)`)
})

afterAll(async () => {
  await client?.end()
  await cluster?.close()
})

async function after<T>(migration: string, work: () => Promise<T>): Promise<T> {
  try {
    await client.query(`begin; ${migration}`)
    return await work()
  } finally {
    await client.query('rollback')
  }
}

async function fingerprintOf(names: NameList): Promise<bigint> {
  return BigInt([await client.query(fingerprintQuery(names))].flat().at(-1)!.rows[0].sum)
}

const NAMES = new NameList(['', 'prices', 'prices_1', 'pages', 'rate', 'amount'], ['prices_1'])

test.each([
  [true, 'alter schema api rename to old; alter schema api_next rename to api; alter schema old rename to api_next'],
  [true, 'alter schema lib rename to other'],
  [true, 'alter schema kinds rename to other'],
  [true, 'create or replace view api.prices as table prices_2'],
  [true, 'alter function lib.rate volatile'],
  [true, 'create cast (feature as bool) with function is_on'],
  [true, 'alter domain kinds.amount add check (value > 0)'],
  [true, 'alter table pages alter cost type int'],
  [true, 'alter policy own on pages using (false)'],
  [true, 'alter table prices_1 inherit unused'],
  [true, 'create table child () inherits (prices_1)'],
  [true, 'create trigger t before insert on prices_1 for each row execute function stamp()'],
  [true, 'create rule r as on insert to prices_1 do also select 1'],
  [true, 'alter table prices_1 add check (v < 9)'],
  [true, 'alter table prices_1 alter v set default 2'],
  [true, 'create index on prices_1 ((v + 1))'],
  [false, 'truncate prices_1; create index on prices_1 (v); grant select on pages to public'],
  [false, 'alter table unused add w int; create schema more; create temp table pages ()'],
])('the fingerprint changes: %s, by %s', async (changes, migration) => {
  const before = await fingerprintOf(NAMES)
  expect((await after(migration, () => fingerprintOf(NAMES))) !== before).toBe(changes)
})

test('the fingerprint of a list is the sum of those of its parts', async () => {
  const [used, written] = [new NameList(NAMES.used), new NameList([], NAMES.written)]
  let sum = await fingerprintOf(written)
  for (const half of used.halves()) sum += await fingerprintOf(half)
  expect(sum).toBe(await fingerprintOf(NAMES))
})

const scopesOf = async (text: string) => tableScopes(analyse(text), await catalogFor(client, text, true))

test.each([
  ['select p.rate from prices_1, unnest(array[v]) p', undefined],
  ['select unnest.rate from prices_1, unnest(array[v])', undefined],
  ['select p.rate from prices_1, unnest(array[v]) p(rate)', ['table:prices_1']],
  ['select p.v from prices_1 p, unnest(array[v]) rate', ['table:prices_1']],
])('a function may be called on a scalar in FROM: %s', async (text, scopes) => {
  expect(await scopesOf(text)).toEqual(scopes)
})

test.each([
  ['create cast (feature as bool) with function is_on as assignment', 'select from pages where needs', undefined],
  ['create cast (feature as text) with function label', "select 'a'::varchar || needs from pages", undefined],
  ['create cast (feature as bool) with function is_on', 'select from pages', ['table:pages']],
])('a cast that no text shows may read any table: %s', async (cast, text, scopes) => {
  expect(await after(cast, () => scopesOf(text))).toEqual(scopes)
})
