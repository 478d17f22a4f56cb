import { settingName } from './session-use.ts'

/**
 * The built-in settings in which a replica must agree with the primary (`settings/settings-sample.ts`). That comparison takes its
 * names from the server, but a text is analysed without one. A name that is missing here only keeps its reads on the primary.
 */
const COMPARED: ReadonlySet<string> = new Set([
  'array_nulls',
  'backslash_quote',
  'bytea_output',
  'client_encoding',
  'datestyle',
  'default_text_search_config',
  'escape_string_warning',
  'extra_float_digits',
  'gin_fuzzy_search_limit',
  'intervalstyle',
  'lc_monetary',
  'lc_numeric',
  'lc_time',
  'lo_compat_privileges',
  'quote_all_identifiers',
  'restrict_nonsystem_relation_kind',
  'row_security',
  'search_path',
  'standard_conforming_strings',
  'timezone',
  'timezone_abbreviations',
  'transform_null_equals',
  'xmlbinary',
  'xmloption',
])

/** Whether a replica may run `current_setting(name)`. A name with a dot is compared when a read first uses it. */
export function isComparedSetting(name: string): boolean {
  return name.includes('.') || COMPARED.has(settingName(name))
}
