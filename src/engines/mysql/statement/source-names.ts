/**
 * Finds the names by which a statement may read a view or call a function, and so leaves out most columns. In doubt, a name counts.
 *
 * A query names its tables only after FROM, JOIN or TABLE. That list ends at a reserved word, which cannot be a name, and only ON
 * interrupts it, up to the next comma or join. Each bracket has its own state, so a subquery does not end the list around it.
 */
import { nameOf, type Token } from './tokenize.ts'

type Place = 'tables' | 'condition' | 'values'

const BEGINS_TABLES = new Set(['from', 'join', 'straight_join', 'table'])
const BEGINS_VALUES = new Set(['select', 'where', 'group', 'having', 'order', 'limit'])
/** `USE INDEX FOR ORDER BY` and the named placeholder `:limit` begin no clause. */
const BEFORE_NO_CLAUSE = new Set(['for', ':'])

/** Also returns tokens that are no names. */
export function sourceNames(tokens: readonly Token[]): string[] {
  // `\N` may hide the keyword that follows it without a blank.
  if (tokens.includes('\\')) return tokens.map(nameOf)

  const names: string[] = []
  const outer: Place[] = []
  let place: Place = 'tables'

  for (const [at, token] of tokens.entries()) {
    if (place === 'tables' || tokens[at + 1] === '(') names.push(nameOf(token))
    if (token === '(') outer.push(place)
    place = token === ')' ? (outer.pop() ?? 'tables') : placeAfter(token, tokens[at - 1] ?? '', place)
  }
  return names
}

function placeAfter(token: Token, previous: Token, place: Place): Place {
  if (BEGINS_TABLES.has(token) || (place === 'condition' && token === ',')) return 'tables'
  if (place === 'condition' && token === '(') return 'values'
  if (BEFORE_NO_CLAUSE.has(previous)) return place
  if (place === 'tables' && token === 'on') return 'condition'
  return BEGINS_VALUES.has(token) ? 'values' : place
}
