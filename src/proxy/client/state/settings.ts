/**
 * Asks a session for its settings, and gives them to another one.
 *
 * The *values* are asked of the primary's session, and no SET is replayed. So rollbacks, login triggers, settings of
 * roles and reloads need no rule. Values travel as hex, which means the same under every encoding and every setting.
 */
import { type SearchPath, searchPath } from '../../../engines/postgres/statement/index.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'

/** By names in lower case. `null`: the session has no such setting. */
export type Values = ReadonlyMap<string, string | null>

export interface Settings {
  readonly values: Values
  /** The names that every read may depend on. The others in `values` count only for reads that name them. */
  readonly general: readonly string[]
  /** Of the open transaction, or else of the next one. */
  readonly isolation: string
  readonly path: SearchPath
  /** Whether the client has a temporary object. It may hide a table of the same name. */
  readonly hasTemporary: boolean
  /** `idle_session_timeout` and `idle_in_transaction_session_timeout`. 0: none. */
  readonly idleTimeouts: { readonly sessionMs: number; readonly transactionMs: number }
}

/** They are set last and in this order, since each may take away the privilege to set others. */
export const IDENTITY: readonly string[] = ['session_authorization', 'role']
export const ISOLATION = 'default_transaction_isolation'
/** Parse fixes literals by these settings. The server reports a change of the first five by ParameterStatus. */
export const REPORTED_DIALECT = ['timezone', 'datestyle', 'intervalstyle', 'client_encoding', 'standard_conforming_strings']
export const OTHER_DIALECT = [
  'array_nulls',
  'backslash_quote',
  'lc_monetary',
  'timezone_abbreviations',
  'transform_null_equals',
  'xmloption',
]
export const DIALECT = [...REPORTED_DIALECT, ...OTHER_DIALECT]
/** Only such names stand in SQL of the proxy. */
export const isPlainName = (name: string): boolean => /^[a-z_][\w.$]*$/.test(name)

const IS = 'operator(pg_catalog.=)'
const textArray = (names: readonly string[]) => `'{${names.map(name => `"${name}"`).join()}}'::pg_catalog.text[]`
const valuesOf = (names: readonly string[]) =>
  `array(select pg_catalog.current_setting(n, true) from pg_catalog.unnest(${textArray(names)}) n)`
const asHexJson = (...parts: readonly string[]) =>
  `pg_catalog.encode(pg_catalog.convert_to(pg_catalog.json_build_array(${parts.join()})::pg_catalog.text, 'UTF8'), 'hex')`
const fromHexJson = (hex: string | null | undefined) => JSON.parse(Buffer.from(hex!, 'hex').toString())
const zipped = (names: readonly string[], values: readonly (string | null)[]) =>
  new Map(names.map((name, at) => [name, values[at] ?? null]))

const SESSION = [
  searchPath("pg_catalog.current_setting('search_path')"),
  "pg_catalog.current_setting('transaction_isolation')",
  'pg_catalog.pg_my_temp_schema()::pg_catalog.int8',
  "pg_catalog.current_setting('idle_session_timeout', true)",
  "pg_catalog.current_setting('idle_in_transaction_session_timeout')",
]
const UNIT_MS: Record<string, number> = { s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 }
const msOf = (shown: string | null) =>
  shown === null ? 0 : Number.parseInt(shown, 10) * (UNIT_MS[shown.replace(/\d+/, '')] ?? 1)
const HAS_TEMPORARY = `select from pg_catalog.pg_depend where refobjid ${IS} pg_catalog.pg_my_temp_schema()
  and refclassid ${IS} 'pg_catalog.pg_namespace'::pg_catalog.regclass::pg_catalog.oid limit 1`

/** What ALTER ROLE and ALTER DATABASE give a login of this user, as one text. NULL if a login trigger may give it more. */
export const LOGIN_DEFAULTS = `case when not exists (select from pg_catalog.pg_event_trigger where evtevent ${IS} 'login')
  then array(select s.setconfig::pg_catalog.text from pg_catalog.pg_db_role_setting s
  where s.setrole ${IS} any (array[0, pg_catalog.to_regrole(pg_catalog.quote_ident(session_user))]::pg_catalog.oid[])
  and s.setdatabase ${IS} any (array[0, (select oid from pg_catalog.pg_database where datname ${IS} pg_catalog.current_database())]::pg_catalog.oid[])
  order by s.setdatabase, s.setrole)::pg_catalog.text end`

type RunQuery = (text: string) => Promise<(string | null)[][]>

interface SettingsOptions {
  /** Other expressions to compute in the statement. The first one's value is returned. */
  readonly more?: string | undefined
  /** Runs that statement, which has only a select list. Default: `query`. */
  readonly select?: RunQuery | undefined
}

/** One statement, which scans no view. Rejects if the server refuses, or does not answer. */
export async function querySettings(
  query: RunQuery,
  general: readonly string[],
  others: readonly string[],
  { more, select = query }: SettingsOptions,
): Promise<[Settings, string | null | undefined]> {
  const names = [...general, ...others]
  const [row] = await select(`select ${asHexJson(valuesOf(names), ...SESSION)}${more === undefined ? '' : `, ${more}`}`)
  const [list, path, isolation, temporarySchema, inSession, inTransaction] = fromHexJson(row![0])
  const hasTemporary = temporarySchema !== 0 && (await query(HAS_TEMPORARY)).length > 0
  const idleTimeouts = { sessionMs: msOf(inSession), transactionMs: msOf(inTransaction) }
  // A replica runs each read as a transaction of its own.
  return [
    { values: zipped(names, list).set(ISOLATION, isolation), general, isolation, path, hasTemporary, idleTimeouts },
    row![1],
  ]
}

export async function queryValues(connection: ServerConnection, names: readonly string[]): Promise<Values> {
  const [row] = await connection.query(`select ${asHexJson(valuesOf(names))}`)
  return zipped(names, fromHexJson(row![0])[0])
}

/** Those of the names that `pg_settings` lists with their default. They belong to an extension that the session has loaded. */
export async function queryDefaults(connection: ServerConnection, names: readonly string[]): Promise<string[]> {
  const rows = await connection.query(`select pg_catalog.lower(name) from pg_catalog.pg_settings
    where pg_catalog.lower(name) ${IS} any (${textArray(names)}) and source ${IS} 'default'`)
  return rows.map(([name]) => name!)
}

/** SQL that gives these names their `wanted` values, all or none. `present`: what the session has now. */
export function assignments(names: readonly string[], wanted: Values, present: Values): string {
  const set = (name: string) => {
    const hex = Buffer.from(wanted.get(name) ?? '').toString('hex')
    return `pg_catalog.set_config('${name}', pg_catalog.convert_from(pg_catalog.decode('${hex}', 'hex'), 'UTF8'), false)`
  }

  const others = names.filter(name => !IDENTITY.includes(name))
  const changesUser = names.includes('session_authorization')
  return [
    ...(changesUser ? ['reset session authorization'] : []),
    ...(changesUser || present.get('role') !== 'none' ? ['set role none'] : []),
    ...(others.length > 0 ? [`select ${others.map(set).join()}`] : []),
    ...(changesUser ? [`select ${set('session_authorization')}`] : []),
    wanted.get('role') === 'none' ? 'set role none' : `select ${set('role')}`,
  ].join(';')
}
