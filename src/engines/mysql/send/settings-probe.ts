import type { SettingsProbe } from '../../sql/send/unchanged-settings.ts'
import { OFFSETS } from '../server/session-settings.ts'

/** A server in UTC usually calls its zone SYSTEM. */
const ZONE_AND_ROLE = `SELECT IF(${OFFSETS} = '0,0,0,0,0', 'UTC', @@time_zone) AS zone, CURRENT_ROLE() AS role LIMIT 1`
/** SET NAMES and SET SESSION TRANSACTION change these without naming them. */
const UNNAMED = ['character_set_%', 'collation_%', '%_isolation', '%_read_only']

export const SETTINGS_PROBE: SettingsProbe = {
  /** Not all variables, because some change by themselves. */
  queriesFor(text) {
    const words = (text.match(/\w+/g) ?? []).filter(word => word.toLowerCase() !== 'time_zone')
    const conditions = [...UNNAMED, ...words].map(pattern => `Variable_name LIKE '${pattern.toLowerCase()}'`)
    return [`SHOW SESSION VARIABLES WHERE ${conditions.join(' OR ')}`, ZONE_AND_ROLE]
  },
}
