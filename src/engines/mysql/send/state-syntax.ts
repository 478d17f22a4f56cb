/** How MySQL spells the statements that make and end connection state: see `sql/state/state-reader.ts`. */
import type { ResultSetHeader } from 'mysql2'
import {
  CHARACTER_SET,
  type Changes,
  COLLATION,
  ending,
  inSequence,
  LOCK,
  making,
  NEXT_TRANSACTION,
  NO_CHANGES,
  namedMatches,
  TRANSACTION,
} from '../../sql/state/names.ts'
import type { Routine, StateSyntax } from '../../sql/state/state-reader.ts'
import type { CodeWatch } from '../connections/catalog/code-watch.ts'
import type { MysqlTypes } from '../mysql-types.ts'
import type { RunQuery } from '../server/internal-queries.ts'

/** In a routine, a statement also begins behind a key word. */
const SET = /(?:^|\b(?:begin|then|else|loop|do|repeat)\s)\s*set\s+(.*)/s
const SELECT = /(?:^|\b(?:begin|then|else|loop|do|repeat)\s)\s*(?:select|with)\b(.*)/s
/** Every column is an assignment, which is an old way to write SELECT … INTO. */
const ONLY_ASSIGNS = /^\s*@[\w$.]+\s*:=[^,]*?(?:,\s*@[\w$.]+\s*:=[^,]*?)*(?:\bfrom\b|$)/
const ASSIGNMENT = /(?:^|,)\s*(session\s+|local\s+|@@(?:session\.|local\.)?)?(@?[\w$.]+|@[`'"][^`'"]*.)\s*:?=\s*([^,]*)/g
const ASSIGNED_VARIABLE = /(?<!@)@[\w$.]+(?=\s*:=)|(?<=\binto\s+(?:@[\w$.]+\s*,\s*)*)@[\w$.]+/g
/** Scripts turn these off for a while. */
const CHECK = /^(?:foreign_key_checks|unique_checks|sql_require_primary_key)$/
const COMMANDS: readonly (readonly [RegExp, Changes])[] = [
  [/^use\b/, making('tenant:database')],
  [/^set\s+role\b/, making('role:role')],
  [/^set\s+names\s+'?utf8(?:mb[34])?'?$/, making(COLLATION)],
  [/^set\s+(?:names|char)/, making(CHARACTER_SET)],
  [/^set\s+transaction\b/, making(NEXT_TRANSACTION)],
  [/^xa\s+(?:start|begin)\b/, making(TRANSACTION)],
  [/^(?:lock|flush\b.*\b(?:lock|export))\b/s, making('other:tables')],
  [/^unlock\b/, ending('other:tables')],
  [/^prepare\b/, making('other:prepared')],
  [/^(?:deallocate|drop)\s+prepare\b/, ending('other:prepared')],
  [/^handler\b.*\bopen\b/s, making('other:handler')],
  [/^handler\b.*\bclose\b/s, ending('other:handler')],
]

/** `onPrimary` lends a connection of Tidemark's own. On the caller's, the lookup would change `ROW_COUNT()` and the warnings. */
export function stateSyntax(
  onPrimary: (work: (query: RunQuery) => Promise<Routine[]>) => Promise<Routine[]> | undefined,
  code: Pick<CodeWatch, 'reachesCode'>,
): StateSyntax<MysqlTypes> {
  return {
    isTransactional: false,
    // Of an executable comment, only the marks are skipped.
    skipped: /(?:--\s|#).*|\/\*m?!\d*|\*\/|\/\*[\s\S]*?(?:\*\/|$)|'[^'\\]*(?:\\[\s\S][^'\\]*)*'|"[^"\\]*(?:\\[\s\S][^"\\]*)*"/g,
    changesBy,
    variablesIn: statement => (statement.match(/@[\w$.]+/g) ?? []).map(name => `tenant:${name}`),
    returnsRows,
    callsRoutine(text, { statement }, isAnywhere) {
      if (!statement.callsCode || statement.changesCatalog || statement.leavesState) return false
      return isAnywhere || statement.kind === 'read' || /^\s*(?:call|do)\b/i.test(text)
    },
    reachesHiddenState: ({ statement }) => (code.reachesCode(statement) === false ? 'none' : 'possible'),
    // The server also reports a routine's temporary tables and prepared statements, which are no tenant.
    showsHiddenState: ({ statement }, [header]) =>
      !statement.callsCode &&
      !statement.leavesState &&
      Boolean((header as ResultSetHeader | undefined)?.stateChanges?.trackStateChange),
    routinesNamed: async names => (await onPrimary(query => routinesNamed(names, query))) ?? [],
  }
}

async function routinesNamed(names: readonly string[], query: RunQuery): Promise<Routine[]> {
  // A hexadecimal literal means the same in every `sql_mode`.
  const list = names.map(name => `CONVERT(X'${Buffer.from(name).toString('hex')}' USING utf8mb4)`).join(', ')
  const rows = await query(
    `SELECT DISTINCT LOWER(routine_name) AS name, routine_definition AS body FROM information_schema.routines
      WHERE routine_schema <> 'sys' AND CONVERT(LOWER(routine_name) USING utf8mb4) IN (${list}) LIMIT 100`,
  )
  return rows.map(({ name, body }) => ({ name: name ?? '', body: body || null }))
}

function returnsRows(statement: string): boolean {
  const query = SELECT.exec(statement)?.[1]
  return query !== undefined && !/\binto\b/.test(query) && !ONLY_ASSIGNS.test(query)
}

function changesBy(statement: string, isInRoutine: boolean): Changes {
  const command = COMMANDS.find(([pattern]) => pattern.test(statement))?.[1]
  if (command !== undefined) return command

  const variables = (statement.match(ASSIGNED_VARIABLE) ?? []).map(name => `tenant:${name}`)
  const locks = namedMatches(statement, /\bget_lock\s*\(/g, LOCK)
  const unlocks = /\brelease_all_locks\b/.test(statement) ? ['lock:'] : namedMatches(statement, /\brelease_lock\s*\(/g, LOCK)
  const assignments = [...(SET.exec(statement)?.[1] ?? '').matchAll(ASSIGNMENT)]
  const settings = assignments.map(([, scope, name = '', value = '']) => {
    const mayBeLocalVariable = isInRoutine && scope === undefined && name[0] !== '@' && !CHECK.test(name)
    return mayBeLocalVariable ? NO_CHANGES : changesByAssignment(name, value.trim())
  })

  return [making(...variables, ...locks), ending(...unlocks), ...settings].reduce(inSequence)
}

function changesByAssignment(name: string, value: string): Changes {
  if (name[0] === '@') return value === 'null' ? ending(`tenant:${name}`) : making(`tenant:${name}`)

  const isCheck = CHECK.test(name)
  const state = `${isCheck ? 'check' : 'setting'}:${name}`
  const isDefault = value === 'default' || (isCheck && /^(?:1|on|true)$/.test(value))
  return isDefault ? ending(state) : making(state)
}
