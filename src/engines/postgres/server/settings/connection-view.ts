/** The database, the search path and the settings of a connection. `core/node/node-view.ts` says why they are compared. */
import type { NodeView } from '../../../../core/node/node-view.ts'
import { parseSearchPath } from '../../statement/index.ts'
import { differencesOf, isSameValue, type SettingsSample } from './settings-sample.ts'

/** The settings to warn of where no `SettingsSample` is taken. */
const SETTINGS = [
  'TimeZone',
  'DateStyle',
  'IntervalStyle',
  'extra_float_digits',
  'bytea_output',
  'default_text_search_config',
  'lc_monetary',
  'lc_numeric',
  'lc_time',
  'standard_conforming_strings',
  'array_nulls',
  'transform_null_equals',
]
const UTC = /^(Etc\/)?(UTC|UCT|GMT|Universal|Zulu)$/i

/** SQL for the columns of {@link ViewRow}. */
export const VIEW = `pg_catalog.current_database()::text AS database, pg_catalog.current_setting('search_path') AS path_setting,
       current_user::text AS user_name, pg_catalog.current_setting('default_transaction_read_only') AS read_only,
       pg_catalog.concat_ws('|', ${SETTINGS.map(name => `pg_catalog.current_setting('${name}')`).join(', ')}) AS settings,
       current_user OPERATOR(pg_catalog.=) ANY (pg_catalog.current_schemas(false)) AS has_own_schema`

export interface ViewRow {
  readonly database: string
  readonly path_setting: string
  readonly user_name: string
  readonly read_only?: string
  /** The values of {@link SETTINGS}, with `|` between them. */
  readonly settings?: string
  /** Whether the search path leads to a schema with the user's name. */
  readonly has_own_schema: boolean
}

export class ConnectionView implements NodeView {
  readonly database: string
  readonly user: string | undefined
  readonly #row: ViewRow
  readonly #settings: SettingsSample | undefined
  /** Each poll asks for the difference. A view never changes: new settings or a new connection bring a new one. */
  readonly #differences = new WeakMap<ConnectionView, string | undefined>()

  constructor(row: ViewRow, settings?: SettingsSample, user?: string) {
    this.user = user
    this.database = row.database
    this.#row = row
    this.#settings = settings
  }

  /** The `search_path` as the server shows it. */
  get pathSetting(): string {
    return this.#row.path_setting
  }

  /** The same for two connections that may make the same writes. */
  get rights(): string {
    return `${this.#row.read_only} ${this.#row.user_name}`
  }

  /** Whether a setting is known to have this value. `name` is in lower case. */
  hasSetting(name: string, value: string): boolean {
    const at = SETTINGS.findIndex(each => each.toLowerCase() === name)
    const own = at < 0 ? undefined : (this.#settings?.listed.get(name) ?? this.#row.settings?.split('|')[at])
    return own !== undefined && isSameValue(name, own, value)
  }

  withSettings(settings: SettingsSample): ConnectionView {
    return new ConnectionView(this.#row, settings, this.user)
  }

  differenceFrom(primary: ConnectionView): string | undefined {
    if (!this.#differences.has(primary)) {
      this.#differences.set(primary, this.#pathDifferenceFrom(primary) ?? this.#settingsDifferenceFrom(primary))
    }
    return this.#differences.get(primary)
  }

  #settingsDifferenceFrom(primary: ConnectionView): string | undefined {
    const grave = this.#settings && primary.#settings ? differencesOf(this.#settings, primary.#settings).grave : []
    return grave.length === 0 ? undefined : `its connections have ${grave.join('; ')}. Give both the same settings`
  }

  #pathDifferenceFrom(primary: ConnectionView): string | undefined {
    const [own, other] = [this.#row, primary.#row]
    // A schema with the user's name may have been created between the two answers.
    if (own.path_setting === other.path_setting && own.user_name === other.user_name) return undefined
    const [ownPath, otherPath] = [pathOf(own), pathOf(other)]
    if (ownPath === otherPath) return undefined
    return `its connections have the search_path "${ownPath}", and the primary's "${otherPath}". Give both the same search_path`
  }

  /** The settings that decide only when a read fails. Without a sample, those of {@link SETTINGS}. */
  otherDifferencesFrom(primary: ConnectionView): string[] {
    const [own, other] = [valuesOf(this.#row), valuesOf(primary.#row)]
    const sampled = this.#settings && primary.#settings && differencesOf(this.#settings, primary.#settings).tolerated
    const inRow = (sampled ? [] : SETTINGS).flatMap((name, at) =>
      own[at] === other[at] ? [] : [`the ${name} "${own[at]}", and the primary's "${other[at]}"`],
    )
    return [...inRow, ...(sampled ?? [])]
  }
}

function valuesOf({ settings = '' }: ViewRow): string[] {
  return settings.split('|').map(value => value.replace(UTC, 'UTC'))
}

/** The search path in one spelling. Replicas often have a user of their own, so `$user` counts only if it names a schema. */
function pathOf({ path_setting, user_name, has_own_schema }: ViewRow): string {
  const schemas = parseSearchPath(path_setting)
  const ownSchema = has_own_schema ? [user_name] : []
  return [...new Set(schemas.flatMap(schema => (schema === '$user' ? ownSchema : [schema])))].join(', ')
}
