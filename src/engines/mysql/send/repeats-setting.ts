import type { MysqlNode } from '../connections/mysql-node.ts'
import type { LoginSettings } from '../server/session-settings.ts'

const ONE_SET = /^\s*set\s+(?:session\s+|@@(?:session\.)?)?(\w+)\s*=\s*(?:'([^'\\]*)'|(\d+))[\s;]*$/i
/** Without COLLATE, the statement replaces the driver's collation by the server's, which compares strings differently. */
const SET_NAMES = /^\s*set\s+names\s+'?(\w+)'?\s+collate\s+'?(\w+)'?[\s;]*$/i

/**
 * Whether the text only sets what the application's connections to the primary have anyway, so that their reset loses nothing.
 * Only the settings of a login are known, so the answer is false if a hook may have changed them.
 */
export function repeatsSetting(text: string, primary: MysqlNode): boolean {
  const { login } = primary.settings
  if (login === undefined || primary.hasSetup()) return false

  const [, characterSet, collation] = SET_NAMES.exec(text) ?? []
  if (characterSet !== undefined) {
    const { character_set_client, character_set_results, collation_connection } = login.values
    return character_set_client === characterSet && character_set_results === characterSet && collation_connection === collation
  }

  const [, name, quoted, number] = ONE_SET.exec(text) ?? []
  return name !== undefined && hasSetting(login, name.toLowerCase(), quoted ?? number)
}

function hasSetting({ values, offsets }: LoginSettings, name: string, value: string | undefined): boolean {
  // A server in UTC usually calls its zone SYSTEM.
  if (name === 'time_zone' && value === '+00:00') return offsets.split(',').every(minutes => minutes === '0')
  return values[name] === value
}
