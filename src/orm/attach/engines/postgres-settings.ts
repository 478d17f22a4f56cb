/** The settings of a PostgreSQL connection that a reader must share with its writer: see `reader-refusals.ts`. */
import type { Lease } from '../../../engines/postgres/connections/application/lease.ts'
import { sendAndWait } from '../../../engines/postgres/driver/driver.ts'
import { OWN_TYPES } from '../../../engines/postgres/server/own-types.ts'
import { isSameValue, type RunRowQuery, sampleSettings } from '../../../engines/postgres/server/settings/settings-sample.ts'
import { parseSearchPath } from '../../../engines/postgres/statement/index.ts'
import type { ConnectionSettings, DriverOptions } from '../contract/orm-engine.ts'

const isDefault = (name: string) =>
  `(SELECT source NOT IN ('client', 'session') FROM pg_catalog.pg_settings WHERE name = '${name}')`

const SETTINGS = `SELECT current_user::text AS role,
  pg_catalog.current_setting('TimeZone') AS zone, ${isDefault('TimeZone')} AS is_default_zone,
  pg_catalog.current_setting('search_path') AS path, ${isDefault('search_path')} AS is_default_path`

interface Row {
  readonly role: string
  readonly zone: string
  readonly is_default_zone: boolean
  readonly path: string
  readonly is_default_path: boolean
}

/** The value that the driver's options give a setting at the login. `name` is a pattern. */
export function loginSetting({ options }: DriverOptions, name: string): string | undefined {
  const text = String(options || process.env.PGOPTIONS || '')
  const assignment = new RegExp(String.raw`(?:-c\s*|--)${name}=((?:\\.|\S)*)`, 'gi')
  return [...text.matchAll(assignment)].at(-1)?.[1]?.replace(/\\(.)/g, '$1')
}

/** What the driver's options set at the login. */
export function settingsIn(options: DriverOptions): Record<string, string | undefined> {
  const settingOf = (name: string) => loginSetting(options, name)

  const path = settingOf('search[_-]path')
  return {
    'time zone': settingOf('timezone')?.toUpperCase(),
    'search path': path && parseSearchPath(path).join(', '),
    role: settingOf('role'),
    'option types': options.types ? 'its own parsers' : undefined,
  }
}

/** Behind a pooler, the query may reach another session than the hooks did, so it would prove nothing. */
export async function settingsOn({ connection, pooler }: Lease): Promise<ConnectionSettings> {
  if (pooler !== undefined) return {}

  const query: RunRowQuery = async text => (await sendAndWait(connection, { text, types: OWN_TYPES })).rows[0]
  const { role, zone, is_default_zone, path, is_default_path } = (await query(SETTINGS)) as Row

  // `$user` usually names no schema. If it does, the engine's own comparison finds the difference.
  const schemas = parseSearchPath(path).filter(schema => schema !== '$user')
  return {
    role: { shown: role, key: role },
    'time zone': { shown: zone, key: isSameValue('timezone', zone, 'UTC') ? 'UTC' : zone, isDefault: is_default_zone },
    'search path': { shown: path, key: schemas.join(), isDefault: is_default_path },
    ...(await otherSettingsOn(query)),
  }
}

async function otherSettingsOn(query: RunRowQuery): Promise<ConnectionSettings> {
  const { listed, chosen } = await sampleSettings(query, [])
  const others = [...listed].filter(([name]) => name !== 'timezone')

  return Object.fromEntries(
    others.map(([name, shown]) => [name, { shown, key: shown, isDefault: !chosen.has(name), mayDiffer: true }]),
  )
}
