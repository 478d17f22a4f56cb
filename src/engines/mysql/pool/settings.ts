/**
 * Programs change `connection.config` of a checked-out connection, and libraries bring options of their own. These
 * settings must follow their statements to whichever connection runs them, and must not stay there.
 */
import type { Connection, ConnectionOptions } from 'mysql2'

/** The options that mysql2 reads for each statement: to format its values, and to parse its rows. */
export const SETTINGS = [
  'bigNumberStrings',
  'dateStrings',
  'decimalNumbers',
  'jsonStrings',
  'namedPlaceholders',
  'nestTables',
  'queryFormat',
  'rowsAsArray',
  'stringifyObjects',
  'supportBigNumbers',
  'timezone',
  'typeCast',
] as const

export type Settings = Record<string, unknown>

/** Returns the settings in which `config` differs from `base`. `undefined`: there are none. */
export function changedSettings(config: ConnectionOptions, base: ConnectionOptions): Settings | undefined {
  let changed: Settings | undefined
  for (const name of SETTINGS) {
    if (config[name] === base[name]) continue
    changed ??= {}
    changed[name] = config[name]
  }
  return changed
}

/** Gives a connection the settings, until the returned function is called for the first time. */
export function applySettings({ config }: Connection, settings: Settings): () => void {
  let before: Settings | undefined = Object.fromEntries(Object.keys(settings).map(name => [name, (config as Settings)[name]]))
  Object.assign(config, settings)
  return () => {
    Object.assign(config, before)
    before = undefined
  }
}

/** Copies an object, and keeps its class. Each checkout copies 50 options, and to assign them one by one takes far longer. */
export function copyOf<T extends object>(original: T): T {
  return Object.setPrototypeOf({ ...original }, Object.getPrototypeOf(original))
}
