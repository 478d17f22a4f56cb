/**
 * Copies a client's settings. SET runs on the primary, and the *values* are fetched from there. So rollbacks, SET LOCAL
 * and errors need no rule. Values travel as hex, which means the same under every encoding and every setting.
 */
import { type SearchPath, searchPath } from '../../engines/postgres/statement/index.js'
import type { ServerConnection } from '../backend/server-connection.js'
import { GUARANTEE, LAST } from '../sql/shape.js'

export interface Settings {
  /** Gives another connection of the same login these settings. */
  readonly sql: string
  readonly guarantee: string
  readonly isolation: string
  readonly path: SearchPath
  /** Whether the client has a temporary object. It may hide a table of the same name. */
  readonly hasTemporary: boolean
}

/** These change what a read returns, and may differ between the servers' configuration files. */
const SHAPING = `search_path TimeZone DateStyle IntervalStyle extra_float_digits bytea_output client_encoding row_security
  standard_conforming_strings default_text_search_config default_transaction_isolation`.split(/\s+/)
/** `pg_settings` leaves these out. They are set last, since they may take away the right to set others. */
const IDENTITY = ['session_authorization', 'role']
const IS = 'operator(pg_catalog.=)'

/** Makes the proxy's own settings exist, so that the server can prepare and run a SHOW of them. */
export const DECLARE_OWN = `select pg_catalog.set_config('${LAST}', 'primary', false), pg_catalog.set_config('${GUARANTEE}',
  coalesce(pg_catalog.current_setting('${GUARANTEE}', true), 'latest'), false)`

const hex = (value: string) => `pg_catalog.encode(pg_catalog.convert_to(${value}, 'UTF8'), 'hex')`

function question(names: Iterable<string>): string {
  const list = `'{${[...SHAPING, GUARANTEE, ...names, ...IDENTITY].join()}}'::pg_catalog.text[]`
  return `select ${hex(searchPath("pg_catalog.current_setting('search_path')"))}, exists (select from pg_catalog.pg_depend
    where refclassid ${IS} 'pg_catalog.pg_namespace'::pg_catalog.regclass::pg_catalog.oid and refobjid ${IS} pg_catalog.pg_my_temp_schema());
  select name, ${hex('pg_catalog.current_setting(name)')} from pg_catalog.pg_settings
    where source ${IS} any ('{session,user,database,"database user",global}') and name operator(pg_catalog.!~) '^transaction_';
  select name, ${hex('pg_catalog.current_setting(name, true)')} from pg_catalog.unnest(${list}) name`
}

/** `names`: settings with a dot that the client may have. Rejects if the server does not answer. */
export async function askSettings(primary: ServerConnection, names: Iterable<string>): Promise<Settings> {
  const [[path, hasTemporary] = [], ...rows] = await primary.ask(question(names))
  const values = new Map(rows.filter(([, value]) => value !== null) as [string, string][])
  const text = (value = '') => Buffer.from(value, 'hex').toString()
  const guarantee = text(values.get(GUARANTEE)).toLowerCase() || 'latest'
  const toCopy = [...values].filter(([name]) => /^[\w.$]+$/.test(name))
  const isIdentity = ([name]: [string, string]) => IDENTITY.includes(name)
  const parts = [toCopy.filter(each => !isIdentity(each)), ...toCopy.filter(isIdentity).map(each => [each])]
  return {
    sql: ['reset session authorization', 'reset role', 'reset all', ...parts.map(assignments)].join(';'),
    guarantee,
    isolation: text(values.get('default_transaction_isolation')),
    path: typeof path === 'string' ? text(path) : null,
    hasTemporary: hasTemporary === 't',
  }
}

/** An equal value is not set: it may be one that only a superuser may set. */
function assignments(values: readonly [string, string][]): string {
  return `select pg_catalog.set_config(name, value, false) from (
    select name, pg_catalog.convert_from(pg_catalog.decode(hex, 'hex'), 'UTF8') as value
    from (values ${values.map(([name, value]) => `('${name}','${value}')`).join()}) v(name, hex)) v
    where (pg_catalog.current_setting(name, true) ${IS} value) is not true`
}
