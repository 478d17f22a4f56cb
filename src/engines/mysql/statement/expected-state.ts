/** Finds the state that a statement expects earlier statements to have left on its connection. */
import { DEFINITIONS } from './builtins.ts'
import type { Token } from './tokenize.ts'

const QUERIES = new Set(['select', 'with', '(', 'insert', 'replace', 'update', 'delete', 'do'])
/** These evaluate expressions too, but a variable in them may be a target. */
const ASSIGNING = new Set(['set', 'call'])
const DIAGNOSTICS = /^(show (warnings|errors|count)|get (current )?diagnostics)\b/
const OF_LAST_STATEMENT = /^(last_insert_id|found_rows|row_count)$/
const SETS_NULL = /^:?= null(?: ,)?$/
const SYSTEM_VARIABLE = /^@@(session\.|local\.)?(identity|last_insert_id|warning_count|error_count)$/

/** Such a name needs no quotes. */
export const USER_VARIABLE = /^@[\w$.]+$/

/** The names of that state, for a message. `undefined`: there is none. */
export function expectedState(tokens: readonly Token[]): string[] | undefined {
  const diagnostics = DIAGNOSTICS.exec(tokens.slice(0, 3).join(' '))
  if (diagnostics !== null) return [diagnostics[0].toUpperCase()]

  const isQuery = QUERIES.has(tokens[0]!)
  if (!isQuery && !ASSIGNING.has(tokens[0]!)) return undefined

  const names = new Set(isQuery ? unassignedVariables(tokens) : [])
  for (let at = 0; at < tokens.length; at++) {
    const name = builtInStateAt(tokens, at)
    if (name !== undefined) names.add(name)
  }

  // The statement may create the state itself.
  if (tokens.includes('get_lock')) names.delete('RELEASE_LOCK()')
  if (tokens.includes('nextval') || tokens.includes('next')) names.delete('LASTVAL()')
  return names.size === 0 ? undefined : [...names]
}

/** The variables that the statements may leave with a value. `undefined`: there are none. */
export function assignedVariables(statements: readonly (readonly Token[])[]): string[] | undefined {
  const names = new Set<string>()
  for (const tokens of statements) {
    // A definition, such as a trigger's, only names its variables.
    if (DEFINITIONS.has(tokens[0]!)) continue

    const onlyRead = QUERIES.has(tokens[0]!) ? unassignedVariables(tokens) : []
    for (const [at, token] of tokens.entries()) {
      if (tokens[0] === 'set' && SETS_NULL.test(tokens.slice(at + 1, at + 4).join(' '))) names.delete(token)
      else if (USER_VARIABLE.test(token) && !onlyRead.includes(token)) names.add(token)
    }
  }
  return names.size === 0 ? undefined : [...names]
}

function builtInStateAt(tokens: readonly Token[], at: number): string | undefined {
  const token = tokens[at]!
  if (SYSTEM_VARIABLE.test(token)) return token
  if (token === 'previous' && tokens[at + 1] === 'value' && tokens[at + 2] === 'for') return 'LASTVAL()'
  if (tokens[at + 1] !== '(') return undefined

  // With an argument, LAST_INSERT_ID sets the id.
  const looksBack = OF_LAST_STATEMENT.test(token) && tokens[at + 2] === ')'
  return looksBack || token === 'lastval' || token === 'release_lock' ? `${token.toUpperCase()}()` : undefined
}

function unassignedVariables(tokens: readonly Token[]): Token[] {
  const selectsInto = tokens.some((token, at) => token === 'into' && tokens[at + 1]?.[0] === '@')
  if (selectsInto) return []

  const assigned = new Set(tokens.filter((_, at) => tokens[at + 1] === ':='))
  return tokens.filter(token => USER_VARIABLE.test(token) && !assigned.has(token))
}
