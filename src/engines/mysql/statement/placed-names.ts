/** mysql2 replaces the placeholder `??` by a name. Without that name, a read would count as a read of every view. */
import { ESCAPED_QUOTE, tokenize } from './tokenize.ts'

const MAX_CHARACTERS = 64 * 1024
/** Every version of the driver quotes such a name in the same way. */
const PLAIN_NAME = /^[\w$ \u0080-\uffff-]+(?:\.[\w$ \u0080-\uffff-]+)*$/
/** Placed names follow this comment, and a tab comes before each dot and comma between them. The server never gets this text. */
const MARK = '/*??*/'
const PLACED = /\/\*\?\?\*\/`[\w$ \u0080-\uffff-]*(?:`|$)(?:\t[.,]`[\w$ \u0080-\uffff-]*(?:`|$))*/g

/** Returns the text of a query with its names in place of `??`. Other statements, and placeholders in doubt, stay as they are. */
export function withPlacedNames(sql: string, values: unknown): string {
  if (!sql.includes('??') || !isPlainQuery(sql)) return sql

  const list: readonly unknown[] = Array.isArray(values) ? values : [values]
  let next = 0
  return sql.replace(/\?+/g, placeholder => {
    const value = list[next++]
    return (placeholder === '??' && quoted(value)) || placeholder
  })
}

/** Undoes {@link withPlacedNames}, also in a text that has been cut off. */
export function withoutPlacedNames(text: string): string {
  return text.replace(PLACED, '??')
}

/** Versions of the driver disagree on whether a question mark in a string or a comment takes a value. So there must be none. */
function isPlainQuery(sql: string): boolean {
  if (sql.length > MAX_CHARACTERS || sql.includes('???') || ESCAPED_QUOTE.test(sql)) return false

  const [tokens = [], ...others] = tokenize(sql, `'"`).statements
  const first = tokens.find(token => token !== '(')
  const placeholders = tokens.filter(token => token === '?').length
  return others.length === 0 && (first === 'select' || first === 'with') && placeholders === sql.split('?').length - 1
}

function quoted(value: unknown): string | undefined {
  const names: readonly unknown[] = Array.isArray(value) ? [...value] : [value]
  if (names.length === 0) return undefined
  if (!names.every((name): name is string => typeof name === 'string' && PLAIN_NAME.test(name))) return undefined
  return MARK + names.map(name => `\`${name.replaceAll('.', '`\t.`')}\``).join('\t,')
}
