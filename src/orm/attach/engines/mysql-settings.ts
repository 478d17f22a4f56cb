/** The settings of a MySQL connection that a reader must share with its writer: see `reader-refusals.ts`. */
import { OF_RESULTS } from '../../../engines/mysql/config.ts'
import type { Lease } from '../../../engines/mysql/connections/application/lease.ts'
import { OFFSETS, querySettings } from '../../../engines/mysql/server/session-settings.ts'
import type { ConnectionSettings, DriverOptions } from '../contract/orm-engine.ts'

const SETTINGS = `SELECT DATABASE() AS db, CURRENT_ROLE() AS role, @@session.time_zone AS zone,
  @@global.time_zone AS default_zone, ${OFFSETS} AS offsets LIMIT 1`

/** The driver's options that change what a statement means, or how its rows look. */
export function settingsIn(options: DriverOptions): Record<string, string | undefined> {
  const entries = [...OF_RESULTS, 'typeCast'].map(name => {
    const value = options[name]
    const shown = typeof value === 'function' ? 'a function' : value?.toString()
    return [name === 'timezone' ? 'time zone' : `option ${name}`, shown]
  })
  return Object.fromEntries(entries)
}

export async function settingsOn(lease: Lease): Promise<ConnectionSettings> {
  const { db, role, zone, default_zone, offsets } = (await lease.wire.query(SETTINGS))[0]!

  return {
    database: { shown: db ?? '', key: db ?? '' },
    role: { shown: role ?? '', key: role ?? '' },
    // Tidemark may have given a replica the primary's zone as an offset.
    'time zone': { shown: zone!, key: offsets!, isDefault: zone === default_zone },
    ...(await otherSettingsOn(lease)),
  }
}

/** The engine gives a replica's connections the primary's values of these, so only a hook can make them differ. */
async function otherSettingsOn({ wire, checked }: Lease): Promise<ConnectionSettings> {
  if (checked.settings === undefined) return {}

  const { values } = await querySettings(sql => wire.query(sql), checked.row)
  const { time_zone: _, ...others } = values
  const entries = Object.entries(others).map(([name, value]) => {
    const shown = value ?? ''
    // The engine does not copy SERIALIZABLE to a replica.
    return [name, { shown, key: shown === 'SERIALIZABLE' ? 'REPEATABLE-READ' : shown, mayDiffer: true }]
  })
  return Object.fromEntries(entries)
}
