/** How PostgreSQL spells the statements that make and end connection state: see `sql/state/state-reader.ts`. */

import { type Changes, ending, inSequence, LOCK, making, NO_CHANGES, namedMatches } from '../../sql/state/names.ts'
import type { HiddenState, Routine, StateSyntax } from '../../sql/state/state-reader.ts'
import { touchesNoData } from '../../sql/statement/data-access.ts'
import { OWN_TYPES, send } from '../driver/driver.ts'
import type { PostgresTypes } from '../postgres-types.ts'
import type { Classified } from '../statement/classified.ts'

const ROUTINES = `SELECT pg_catalog.lower(proname) AS name, pg_catalog.pg_get_functiondef(p.oid) AS body
  FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_language l ON l.oid = prolang
  WHERE pg_catalog.lower(proname) = ANY ($1::pg_catalog.text[]) AND prokind IN ('f', 'p') AND lanname IN ('sql', 'plpgsql')
    AND pronamespace <> 'pg_catalog'::pg_catalog.regnamespace LIMIT 100`

/** In a routine, a statement also begins behind a key word or the body's quote, or in the string of an EXECUTE. */
const COMMAND =
  /(?:^|\b(?:begin|then|else|loop)\s|\$|\bexecute\s+(?:format\s*\(\s*)?')\s*(set|reset|discard|listen|unlisten|close)\s+(.*)/s
const SETTING =
  /^(?:(local)\s+|session\s+(?!authorization|characteristics))?(time\s+zone|session\s+\w+|"?[\w.]+)"?\s*(?:to\b|=)?\s*(.*)/s
const SET_CONFIG = /\bset_config\s*\(\s*(?:'([\w.]+)')?/g
const LOCKS = /\bpg_(?:try_)?advisory_lock(?:_shared)?\s*\(/g
const UNLOCKS = /\bpg_advisory_unlock(?:_shared)?\s*\(/g
const ALL_SETTINGS = ['setting:', 'check:', 'tenant:']
const SPELLED: Readonly<Record<string, string>> = {
  'time zone': 'timezone',
  'session authorization': 'session_authorization',
  schema: 'search_path',
  client_encoding: 'names',
}

const CALL_OR_DO = /^(?:\s|--.*\n|\/\*.*?\*\/)*(?:call|do)\b/i
/** For a script's first statements, which do not wait until the parser is loaded. */
const BARE_CALL = /^\s*select\s+(?!(?:pg_catalog\.)?set_config)(?:\*\s+from\s+)?[\w."]+\s*\((?!.*\b(?:from|set_config)\b)/is

export const STATE_SYNTAX: StateSyntax<PostgresTypes> = {
  isTransactional: true,
  skipped: /--.*|\/\*[\s\S]*?(?:\*\/|$)|'[^']*'/g,

  changesBy(statement) {
    const isLocal = /,\s*true\s*\)/.test(statement) && !/,\s*false\s*\)/.test(statement)
    const settings = [...statement.matchAll(SET_CONFIG)].flatMap(([, name]) => stateOfSetting(name, isLocal))
    const makes = [...settings, ...namedMatches(statement, LOCKS, LOCK)]
    if (/^declare\b.*\bwith\s+hold\b/s.test(statement)) makes.push('other:cursor')

    const ends = /\bpg_advisory_unlock_all\b/.test(statement) ? ['lock:'] : namedMatches(statement, UNLOCKS, LOCK)
    return [changesByCommand(statement), making(...makes), ending(...ends)].reduce(inSequence)
  },

  settingsOf({ statement }, values) {
    if (statement.kind === 'unknown' || statement.isSkimmed) return undefined

    // The patterns have found the plain forms, and know which values do what a RESET does.
    return statement.sets.flatMap(({ name, parameter, isLocal, isAll, isReset }) => {
      const given: unknown = parameter !== undefined && Array.isArray(values) ? values[parameter - 1] : undefined
      const names =
        isAll || isReset ? [] : stateOfSetting(name ?? (typeof given === 'string' ? given.toLowerCase() : undefined), isLocal)
      return name === undefined ? names : names.filter(each => each.startsWith('tenant:') || each.startsWith('local:'))
    })
  },

  callsRoutine(text: string, classified: Classified, isAnywhere: boolean): boolean {
    const { statement, leaves, isPending, reachesCode } = classified
    if (leaves === 'nothing') return false
    if (!statement.hasNames) return CALL_OR_DO.test(text) || (statement.kind === 'unknown' && BARE_CALL.test(text))
    if (statement.functions.length === 0 || touchesNoData(statement) || !(isPending || reachesCode)) return false

    // The parser has judged a text that makes settings itself.
    if (!isAnywhere && statement.sets.length > 0) return false

    // Until the catalog has answered, any read with a function might leave state.
    return isAnywhere || (statement.kind === 'read' && (statement.relations.length === 0 || !isPending))
  },

  reachesHiddenState({ statement, leaves }: Classified): HiddenState {
    if (!statement.hasNames) return 'possible'

    const usesRows = statement.relations.length + statement.targets.length > 0
    if (leaves === 'nothing' || (statement.leavesState && !usesRows)) return 'none'
    return leaves === 'settings' && usesRows ? 'known' : 'possible'
  },

  /** On the caller's own connection, because another one may have to wait for it. */
  routinesNamed: (names, { connection }) =>
    new Promise<readonly Routine[]>((resolve, reject) => {
      send(connection, { text: ROUTINES, types: OWN_TYPES }, [names], (error, result) =>
        error ? reject(error) : resolve(result.rows),
      )
    }),
}

function changesByCommand(statement: string): Changes {
  const [, command, rest = ''] = COMMAND.exec(statement) ?? []
  if (command === undefined) return NO_CHANGES
  if (command === 'listen') return making(`listen:${rest}`)
  if (command === 'unlisten') return ending(`listen:${rest === '*' ? '' : rest}`)
  if (command === 'close') return ending('other:cursor')
  if (command === 'discard') {
    if (rest === 'all') return ending(...ALL_SETTINGS, 'role:', 'lock:', 'temporary:', 'listen:', 'other:')
    return rest.startsWith('temp') ? ending('temporary:') : NO_CHANGES
  }

  const [, local, written = '', value = ''] = SETTING.exec(rest) ?? []
  const spelled = written.replace(/\s+/, ' ').replace('"', '')
  if (spelled === 'all') return ending(...ALL_SETTINGS)
  if (/^(?:transaction|constraints)$/.test(spelled)) return NO_CHANGES

  const name = Object.hasOwn(SPELLED, spelled) ? SPELLED[spelled] : spelled || undefined
  const names = stateOfSetting(name, local !== undefined)
  return command === 'reset' || isDefault(name, value.replaceAll("'", '')) ? ending(...names) : making(...names)
}

/** The driver always asks for UTF-8. */
const isDefault = (name: string | undefined, value: string): boolean =>
  value === 'default' || /^(?:role none|session_replication_role origin|names utf-?8)$/.test(`${name} ${value}`)

/** `name` is `undefined` if it is computed. Of the settings for one transaction, only a tenant's matter. */
function stateOfSetting(name = 'unknown', isLocal = false): string[] {
  const isRole = name === 'role' || name === 'session_authorization'
  const isOfTenant = isRole || name === 'search_path' || name === 'unknown' || name.includes('.')
  if (isLocal) return isOfTenant ? [`local:${name}`] : []

  const kind = isRole ? 'role' : isOfTenant ? 'tenant' : name === 'session_replication_role' ? 'check' : 'setting'
  return [`${kind}:${name}`]
}
