/**
 * Finds out from the tokens of an SQL or PL/pgSQL function what it does with its session, and which objects it names.
 * A word that is found by accident makes the answer worse, never better.
 */
import { useOfColumn, useOfFunction, useOfString, useOfWholeRow } from '../text/dependencies.ts'
import {
  ANY_USE,
  changing,
  joined,
  LEAVES_ANYTHING,
  LEAVES_CURSOR,
  NO_USE,
  reading,
  type SessionUse,
  settingName,
} from '../text/session-use.ts'
import { leavesCursor } from './leaves-cursor.ts'
import { isOperator, nameOf } from './token-names.ts'

export interface SourceUse {
  readonly use: SessionUse
  /** As in `Effects`. `write t`: the source may write the table. `field f`: it may call the function as `value.f`. */
  readonly keys: ReadonlySet<string>
}

/** A statement can begin only behind these tokens. */
const BEFORE_STATEMENT = /^(;|begin|atomic|then|else|loop|>>)$/
/** PL/pgSQL takes the rows of a statement behind these. */
const BEFORE_QUERY = /^(in|for|query)$/
/** Statements that leave something, or run code which they do not name. */
const NOT_FOLLOWED =
  /^(create|alter|drop|import|call|do|copy|truncate|refresh|reindex|cluster|discard|prepare|deallocate|listen|unlisten|load)$/
/** Behind a word at the start of a statement, these show that it is a variable, a column, or MERGE's DO NOTHING. */
const NO_COMMAND = /^(:=|=|\.|nothing)$/
const AFTER_COLUMN = /^(when|else|end|and|or|is|not|in|between)$/
/** Operators that SQL spells as words. */
const SPELLED = new Map([
  ['like', ['~~', '!~~']],
  ['ilike', ['~~*', '!~~*']],
  ['similar', ['~', '!~']],
  ['between', ['<', '<=', '>', '>=']],
  ['!=', ['<>']],
  ...['in', 'case', 'using', 'natural', 'distinct', 'nullif'].map((word): [string, string[]] => [word, ['=', '<>']]),
])

export function sourceUse(tokens: readonly string[]): SourceUse {
  // A quoted name keeps its quotes, so it is never taken for a key word.
  const words = tokens.map(token => token.toLowerCase())
  const keys = new Set<string>()
  let use = leavesCursor(words, openedCursors(words)) ? LEAVES_CURSOR : NO_USE
  tokens.forEach((token, at) => {
    const [before, word = '', next] = [words[at - 1], words[at], words[at + 1]]
    const name = nameOf(token)
    use = joined(use, name === undefined ? useOfConstant(token) : joined(useOfKeyWord(words, at), useOfName(name, tokens, at)))
    if (name === undefined) return
    for (const each of [name, ...(SPELLED.get(word) ?? [])]) keys.add(`word ${each}`)
    if (next === '(' && !isOperator(name)) keys.add(`call ${name}`)
    else if (before === '.') keys.add(`field ${name}`)
    const writes = word === 'update' || /^(insert into|merge into|delete from)$/.test(`${before} ${word}`)
    if (writes) for (const table of tableAt(tokens, at + 1)) keys.add(`write ${table}`)
  })

  return { use, keys }
}

/** The variables of the OPEN statements. After the THEN or ELSE of a CASE expression, `open` may be a column. */
function openedCursors(words: readonly string[]): Set<string> {
  const isOpen = (at: number) => words[at] === 'open' && BEFORE_STATEMENT.test(words[at - 1] ?? '')
  const isVariable = (word: string) => /^["$_\p{L}]/u.test(word) && !AFTER_COLUMN.test(word)
  return new Set(words.filter((word, at) => isOpen(at - 1) && isVariable(word)))
}

function useOfConstant(token: string): SessionUse {
  // An identifier that is written with character codes may be any name.
  if (/^u&"/i.test(token)) return ANY_USE
  return useOfString(token.replace(/^(e|\$\w*\$)/i, ''))
}

function useOfKeyWord(words: readonly string[], at: number): SessionUse {
  const [before = ';', word = '', next = ''] = [words[at - 1], words[at], words[at + 1]]
  if (word === 'execute') return ANY_USE
  if (/^(with hold|into (temp|temporary|local|global))$/.test(`${word} ${next}`)) return LEAVES_ANYTHING
  const isFirst = BEFORE_STATEMENT.test(before) && !NO_COMMAND.test(next)
  if (word === 'show' && (isFirst || BEFORE_QUERY.test(before))) return reading(undefined)
  if (!isFirst) return NO_USE
  if (word === 'set' || word === 'reset') return changing(nameOf(words[at + (/^(local|session)$/.test(next) ? 2 : 1)] ?? ''))
  return NOT_FOLLOWED.test(word) ? ANY_USE : NO_USE
}

function useOfName(name: string, tokens: readonly string[], at: number): SessionUse {
  if (name === 'current_setting') return reading(firstArgument(tokens, at))
  if (name === 'set_config') return changing(firstArgument(tokens, at))
  if (name.startsWith('pg_temp')) return LEAVES_ANYTHING
  // `age` is a common name for a column.
  if (name === 'age' && tokens[at + 1] !== '(') return NO_USE

  const ofRow = useOfWholeRow(name)
  if (ofRow !== NO_USE) return tokens.some((token, index) => token === '*' && tokens[index - 1] !== '(') ? ofRow : NO_USE
  return joined(useOfFunction(name), useOfColumn(name))
}

/** The name of a setting, if the function at `at` is called with a plain string as its first argument. */
function firstArgument(tokens: readonly string[], at: number): string | undefined {
  const name = /^\( '([^'\\ ]+)'( :: text)? [,)]/i.exec(tokens.slice(at + 1, at + 6).join(' '))?.[1]
  return name === undefined ? undefined : settingName(name)
}

/** The last part of the name that begins at `from`. */
function tableAt(tokens: readonly string[], from: number): string[] {
  let at = from
  while (/^(only|\()$/i.test(tokens[at] ?? '')) at++
  while (tokens[at + 1] === '.') at += 2
  const name = nameOf(tokens[at] ?? '')
  return name === undefined ? [] : [name]
}
