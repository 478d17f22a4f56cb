import type { SettingsProbe } from '../../../sql/send/unchanged-settings.ts'

/** `pg_settings` lists neither the role nor custom settings. UTC has several names. */
const SETTINGS = `SELECT name, pg_catalog.regexp_replace(setting, '^(Etc/)?(UTC|UCT|GMT|Universal|Zulu)$', 'UTC') AS setting
FROM pg_catalog.pg_settings UNION ALL SELECT 'role', pg_catalog.current_setting('role') UNION ALL SELECT 'user', SESSION_USER`
const CUSTOM_NAME = /[\w$\u0080-\uffff]+(?:\.[\w$\u0080-\uffff]+)+/g

export const SETTINGS_PROBE: SettingsProbe = {
  queriesFor(text) {
    const names =
      text
        .replaceAll('"', '')
        .replace(/\s*\.\s*/g, '.')
        .match(CUSTOM_NAME) ?? []
    const custom = names.map(name => ` UNION ALL SELECT '${name}', pg_catalog.current_setting('${name}', true)`)
    return [SETTINGS + custom.join('')]
  },
  begin: 'BEGIN',
}
