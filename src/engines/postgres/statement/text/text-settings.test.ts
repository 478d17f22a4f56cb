import { beforeAll, expect, test } from 'vitest'
import { loadParser } from '../parser/parser.ts'
import { analyse } from './analyse.ts'

beforeAll(loadParser)

const session = (name: string | undefined) => ({ name, isLocal: false })
const local = (name: string | undefined) => ({ name, isLocal: true })

test.each([
  ['set "App".Tenant = 1; reset work_mem', [session('app.tenant'), { ...session('work_mem'), isReset: true }]],
  ['set local a.b to default', [{ ...local('a.b'), isReset: true }]],
  ["set local role a; set time zone 'UTC'; set schema 'a'", [local('role'), session('timezone'), session('search_path')]],
  ['reset all', [{ ...session(undefined), isAll: true }]],
  ['set session characteristics as transaction read only', [session('default_transaction_read_only')]],
  ["select set_config('a.a', '', true), pg_catalog.set_config('a.b'::text, '', $1)", [local('a.a'), session('a.b')]],
  ['select set_config($2::text, $1, true)', [{ ...local(undefined), parameter: 2 }]],
  ["select set_config('a.' || $1, '', false), set_config('', '', true)", [session(undefined), local(undefined)]],
  ["select set_config('a.bc'::varchar(3), '', true)", [local(undefined)]],
  ['set transaction read only; set constraints all deferred; alter role a set a.b = 1', []],
])('%s sets %j', (text, sets) => {
  expect(analyse(text).sets).toEqual(sets)
})

test.each([
  "set local a.b = 'c'",
  "set local role a; select set_config('a.b', $1::text, true), set_config($2, '1', TRUE) as b",
  'select set_config(el->>0, el->>1, true) from json_array_elements($1::json) el',
  'select set_config(key, value, true) from unnest($1::text[], $2::text[]) as settings(key, value)',
])('only sets locally: %s', text => {
  expect(analyse(text).onlySetsLocally).toBe(true)
})

test.each([
  'select 1',
  'set transaction read only',
  'set local transaction_read_only = on',
  'set local a.b = 1; set constraints all deferred',
  'set local a.b = 1; set transaction read only',
  'set local a.b = 1; set a.c = 1',
  "select set_config('a.b', '', $1)",
  "select set_config('a.b', '', true), 1",
  "select set_config('a.b', f(), true)",
  "select set_config('a.b', $1::checked, true)",
  "select set_config('a.b', (select name from users), true)",
  "select set_config('a.b', name, true) from users",
  "select set_config('a.b', '', true) where f()",
  "select set_config('a.b', name, true) from unnest(f()) name",
  "select set_config('a.b', name, true) from unnest(array(select name from users)) name",
  "select set_config('a.b', name, true) from unnest($1::checked[]) name",
  "select other.set_config('a.b', '', true)",
])('does more than set locally: %s', text => {
  expect(analyse(text).onlySetsLocally).toBe(false)
})
