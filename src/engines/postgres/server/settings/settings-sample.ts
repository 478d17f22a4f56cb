/** Asks one connection for its settings, and compares them with those of another one. */
import { codeOf } from '../../statement/catalog/error-code.ts'
import { shapesAnswers } from '../../statement/catalog/settings.ts'
import { literal } from '../../statement/index.ts'

/** Runs one statement, and resolves to its row. With a `name`, the same text will come again, so it may be prepared. */
export type RunRowQuery = <Row>(text: string, name?: string) => Promise<Row | undefined>

export interface SettingsSample {
  /** The built-in settings that can shape an answer. Empty if the role may not read `pg_settings`. */
  readonly listed: ReadonlyMap<string, string>
  /** Those of them that the application has set, by the connection's options or by SET. */
  readonly chosen: ReadonlySet<string>
  /** The settings that were asked for by name. Empty: not set. `null`: the role may not read it. */
  readonly named: ReadonlyMap<string, string | null>
}

const LISTED = `SELECT pg_catalog.json_agg(ARRAY[pg_catalog.lower(name), setting, source])::text AS json FROM pg_catalog.pg_settings
  WHERE context OPERATOR(pg_catalog.=) 'user' OR name OPERATOR(pg_catalog.~) '[.]|^lo_compat_privileges$'`

const valuesOf = (names: readonly string[]) =>
  `SELECT pg_catalog.to_json(ARRAY[${names.map(name => `pg_catalog.current_setting(${literal(name)}, true)`).join()}])::text AS json`

/** Rejects if the connection fails. */
export async function sampleSettings(query: RunRowQuery, names: readonly string[]): Promise<SettingsSample> {
  const rows = (await queryList<readonly [string, string, string]>(query, LISTED)) ?? []
  const shaping = rows.filter(([name]) => !name.includes('.') && name !== 'search_path' && shapesAnswers(name))
  const named = await queryNamed(query, names)
  // An extension's setting has no value until its library is loaded. That is the same as its default.
  for (const [name, , source] of rows) if (source === 'default' && name.includes('.') && named.has(name)) named.set(name, '')
  return {
    listed: new Map(shaping.map(([name, value]) => [name, value])),
    chosen: new Set(shaping.filter(([, , source]) => source === 'client' || source === 'session').map(([name]) => name)),
    named,
  }
}

/** A name that the server refuses must not keep the others unknown. */
async function queryNamed(query: RunRowQuery, names: readonly string[]): Promise<Map<string, string | null>> {
  const values = names.length === 0 ? [] : await queryList<string | null>(query, valuesOf(names))
  if (values !== undefined) return new Map(names.map((name, at) => [name, values[at] ?? '']))
  if (names.length === 1) return new Map([[names[0]!, null]])
  const half = names.length >> 1
  return new Map([...(await queryNamed(query, names.slice(0, half))), ...(await queryNamed(query, names.slice(half)))])
}

async function queryList<T>(query: RunRowQuery, text: string): Promise<readonly T[] | undefined> {
  return query<{ readonly json?: string }>(text).then(row => JSON.parse(row?.json ?? '[]'), unlessRefused)
}

/** Throws, unless the role lacks a privilege, the server lacks a function, or its encoding lacks a character. */
function unlessRefused(error: unknown): undefined {
  if (!/^(42|22|0A)/.test(codeOf(error))) throw error
}

const UTC = /^(etc\/)?(utc|uct|gmt|universal|zulu)$/

/** Whether two values of a setting mean the same. Servers that were installed in different ways spell some differently. */
export function isSameValue(name: string, one: string, other: string): boolean {
  const plain = (value: string) => {
    if (name === 'timezone') return value.toLowerCase().replace(UTC, 'utc')
    if (name.startsWith('lc_')) return value.replace(/\.utf-?8$/i, '.utf8')
    return name === 'default_text_search_config' ? value.replace(/^pg_catalog\./, '') : value
  }
  return one === other || plain(one) === plain(other)
}

/**
 * These decide when a read fails and which notices it gets, but not its rows. A standby cannot even have the primary's
 * isolation level, if that is SERIALIZABLE.
 */
const TOLERATED = /^(\w+_timeout|client_min_messages|transaction_isolation)$/

export interface SettingDifferences {
  /** A read may return other rows. */
  readonly grave: readonly string[]
  /** A read may fail elsewhere, and the application has not asked for that. */
  readonly tolerated: readonly string[]
}

/** The built-in settings in which a replica's connection differs from the primary's, in words for an operator. */
export function differencesOf(own: SettingsSample, primary: SettingsSample): SettingDifferences {
  const found = { grave: [] as string[], tolerated: [] as string[] }
  for (const [name, value] of own.listed) {
    const other = primary.listed.get(name)
    if (other === undefined || isSameValue(name, value, other)) continue
    const words = `the ${name} "${value}", and the primary's "${other}"`
    if (!TOLERATED.test(name)) found.grave.push(words)
    else if (!own.chosen.has(name) && !primary.chosen.has(name)) found.tolerated.push(words)
  }
  return found
}

/** Tells when the settings of a server's connections may have changed. */
export interface StampRow {
  /** When the configuration was loaded, in seconds. */
  readonly loaded_at: string
  /** Changes with ALTER ROLE … SET and ALTER DATABASE … SET. */
  readonly logins: string | null
}

export const hasStamp = (row: object): row is StampRow => 'loaded_at' in row

/** `user`: the application's. The connection that asks may have another one. Rejects if the connection fails. */
export const queryStamp = (query: RunRowQuery, user: string): Promise<StampRow | undefined> =>
  query<StampRow>(`SELECT ${stampColumns(user)}`, 'tidemark_stamp').catch(unlessRefused)

/** The SQL for the columns of a {@link StampRow}. */
export const stampColumns = (user: string): string => `extract(epoch FROM pg_catalog.pg_conf_load_time())::text AS loaded_at,
  (SELECT pg_catalog.sum(pg_catalog.hashtext(pg_catalog.concat(setdatabase, setrole, setconfig)))::text
   FROM pg_catalog.pg_db_role_setting
   WHERE setrole OPERATOR(pg_catalog.=) ANY (ARRAY[0, ${roleOf(literal(user))}, ${roleOf('session_user')}])
     AND setdatabase OPERATOR(pg_catalog.=) ANY (ARRAY[0,
       (SELECT oid FROM pg_catalog.pg_database WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database())])) AS logins`

const roleOf = (name: string) => `pg_catalog.to_regrole(pg_catalog.quote_ident(${name}))::oid`
