/** What clients say. Each answer is determined: rows have an order, and no client waits for another's row lock. */
import type { Random } from '../../random.ts'

export interface Statement {
  readonly text: string
  readonly values?: readonly (string | number)[]
}

export type Setting = readonly [name: string, values: readonly string[], shownBy?: string]

export const TENANTS = ['ann', 'bob', 'eve']

export const TENANT_SETTINGS: readonly Setting[] = [
  ['app.tenant', TENANTS],
  ['app.tenant', TENANTS],
  ['app.region', TENANTS],
]

export const ROLE: Setting = ['role', ['reader', 'auditor', 'none']]

export const OTHER_SETTINGS: readonly Setting[] = [
  // PostgreSQL reads the literals of these first ones by the settings at the time of Parse.
  ['TimeZone', ['Asia/Tokyo', 'America/New_York'], "select id from items where at < '2024-01-01 03:00' order by id"],
  ['DateStyle', ['ISO,DMY', 'SQL,MDY'], "select id from items where at < '01/02/2024 12:00' order by id"],
  ['IntervalStyle', ['sql_standard', 'postgres'], "select extract(epoch from interval '-1 2:00:00') from one"],
  ['standard_conforming_strings', ['off', 'on'], "select id from items where label = 'a\\b' order by id"],
  ['transform_null_equals', ['on', 'off'], 'select id from items where price = null order by id'],
  ['array_nulls', ['off', 'on'], "select ('{NULL}'::text[])[1] is null from one"],
  ['TimeZone', ['Asia/Tokyo', 'UTC'], 'select count(*), max(at)::date, min(at) from items'],
  ['DateStyle', ['German', 'ISO,MDY'], 'select id, at from items order by id'],
  ['IntervalStyle', ['iso_8601'], 'select id, span from items order by id'],
  ['extra_float_digits', ['-3', '0'], 'select id, ratio from items order by id'],
  ['bytea_output', ['escape'], 'select id, bytes from items order by id'],
  ['search_path', ['other,public', 'public'], 'select id, label from items order by id'],
  ['quote_all_identifiers', ['on'], 'select quote_ident(label) from items order by id'],
  ['xmlbinary', ['hex'], 'select xmlelement(name b, bytes) from items order by id'],
  ['row_security', ['off', 'on'], 'select count(*) from files'],
  ['default_text_search_config', ['pg_catalog.simple'], 'select to_tsvector(label) from items order by id'],
  ['pg_trgm.similarity_threshold', ['0.05', '0.9'], "select id from items where label operator(ext.%) 'pa' order by id"],
  ['default_transaction_isolation', ['repeatable read', 'read committed'], 'select sum(price) from items'],
]

const texts = (...all: string[]) => all.map((text): Statement => ({ text }))

/** Reads under a policy, and reads of the settings that policies use. */
export const TENANT_READS: readonly Statement[] = [
  ...['docs', 'docs', 'notes', 'memos', 'files', 'my_docs', 'in_region'].map(name => ({
    text: `select id, tenant from ${name} order by id`,
  })),
  { text: 'select tenant, body from docs where id > $1 order by id', values: [1] },
  ...texts(
    'select count_docs()',
    'select docs_of_eve(), count(*) from docs',
    "select current_setting('app.tenant', true) as custom from one",
    'select current_tenant() as custom from one',
    'select current_user, session_user from one',
  ),
]

export const PARAMETER_READS: readonly Statement[] = [
  { text: 'select id from items where price < $1 order by id', values: [60] },
  { text: 'select id from items where price > $1 order by id', values: [100] },
  { text: 'select id from items where price in ($1, $2) order by id', values: [50, 70] },
  { text: 'select id, price from items where id = $1', values: [2] },
  { text: 'select id from items where label = $1 order by id', values: ['pasta'] },
  { text: 'select * from items where id < $1 order by id', values: [4] },
]

export const OTHER_READS = texts(
  'select id, label, price from items order by id',
  "select current_setting('transaction_isolation'), current_setting('transaction_read_only') from one",
  'select 1 / (n - 1) from one',
  'select count(*) from missing',
  'select id, repeat(label, 9000) from items order by id',
  'select 1',
  'show timezone',
)

/** A change of a setting by the client's own words. */
export function drawSet(random: Random, [name, values]: Setting, isLocal: boolean): Statement {
  const value = random.pick(values)
  const set = `set ${isLocal ? 'local ' : ''}${name}`
  return random.pick<Statement>([
    { text: `${set} ${name === 'role' ? value : `to ${name === 'search_path' ? value : `'${value}'`}`}` },
    { text: `select set_config('${name}', '${value}', ${isLocal})` },
    { text: `select set_config('${name}', $1, ${isLocal})`, values: [value] },
    { text: `select set_config($1, $2, ${isLocal})`, values: [name, value] },
    {
      text: `select set_config($1, $2, ${isLocal}), set_config('app.region', $3, ${isLocal})`,
      values: [name, value, random.pick(TENANTS)],
    },
    random.pick<Statement>([
      { text: `${set} to default` },
      { text: `reset ${name}` },
      {
        text: `select set_config(el->>0, el->>1, ${isLocal}) from json_array_elements($1::json) el`,
        values: [JSON.stringify([[name, value]])],
      },
      { text: 'select set_config($1, $2, $3)', values: [name, value, String(isLocal)] },
      { text: `select set_config('app.tenant', (select tenant from files order by id desc limit 1), ${isLocal})` },
    ]),
  ])
}

/** A statement that runs code which may change a setting. */
export function drawCode(random: Random, id: number): Statement {
  const values = [random.pick(TENANTS)]
  return random.pick<Statement>([
    ...['stamps', 'stamps', 'visits', 'calls'].map(table => ({ text: `insert into ${table} values (${id}, $1)`, values })),
    ...['become_computed', 'become_dynamic', 'become_stable', 'greet'].map(name => ({
      text: `select ${name}($1) from one`,
      values,
    })),
    { text: `select become($1, ${random.chance(0.5)})`, values },
    { text: 'select travel()' },
    { text: `do $$ begin perform set_config('app.tenant', '${values[0]}', false); end $$` },
  ])
}

export function drawWrite(random: Random, client: number, id: number): Statement {
  const table = random.pick(['docs', 'notes'])
  const insert = { text: `insert into items (id, owner, price) values ($1, ${client}, $2)`, values: [id, 70] }
  return random.pick<Statement>([
    insert,
    insert,
    { text: `insert into items (id, owner, at) values ($1, ${client}, '01/02/2024 12:00')`, values: [id] },
    { text: `update items set price = $1 where id = ${client + 1} returning price`, values: [random.whole(1, 900)] },
    { text: `update ${table} set body = body || $1 where owner = ${client}`, values: ['x'] },
    { text: `insert into ${table} values ($1, ${client}, $2, 'new')`, values: [id, random.pick(TENANTS)] },
    { text: `select id from items where id = ${client + 1} for update` },
  ])
}

export const BEGINS = texts(
  'begin',
  'begin',
  'begin',
  'begin read only',
  'start transaction isolation level read committed',
  'begin isolation level repeatable read',
)

export const IN_TRANSACTION = texts(
  'savepoint s',
  'rollback to s',
  'set transaction isolation level repeatable read',
  'set transaction read only',
  'commit and chain',
  'begin',
)

export const RESETS = texts('reset all', 'discard all', 'deallocate all', 'reset role')
