/** Finds the column lists in a read's text, without parsing it. An ORM spells out every column, which hides the tables. */

const NAME = /(?:"(?:[^"]|"")*"|`(?:[^`]|``)*`|[\p{L}_][\p{L}\d_$]*)/u.source
const TOKENS = new RegExp(`/\\*.*?(?:\\*/|$)|--[^\\n]*|'[^']*'?|${NAME}(?:\\.${NAME})*|\\S`, 'gsu')
const COMMENT = /^(?:\/\*|--)/

/** The part of a text between a SELECT and its FROM. */
export interface SelectList {
  /** The offset after the SELECT. */
  readonly start: number
  /** The offset of the FROM. */
  readonly end: number
  /** How many parentheses enclose it. */
  readonly depth: number
  /** The token after the FROM, which is usually a table's name. */
  readonly source: string
}

/** Returns the lists in the order of their ends, so one that is nested in another list comes before it. */
export function selectLists(text: string): SelectList[] {
  const tokens = [...text.matchAll(TOKENS)].filter(([token]) => !COMMENT.test(token))
  const lists: SelectList[] = []
  // One entry per open parenthesis. Without a SELECT, a FROM belongs to a function such as `extract(day FROM at)`.
  const starts: (number | undefined)[] = [undefined]

  for (const [index, { 0: token, index: offset }] of tokens.entries()) {
    const word = token.toUpperCase()
    if (word === '(') starts.push(undefined)
    else if (word === ')') starts.pop()
    else if (word === 'SELECT') starts.splice(-1, 1, offset + token.length)

    const start = starts.at(-1)
    if (word !== 'FROM' || start === undefined || tokens[index - 1]?.[0].toUpperCase() === 'DISTINCT') continue
    lists.push({ start, end: offset, depth: starts.length - 1, source: tokens[index + 1]?.[0] ?? '' })
    starts.splice(-1, 1, undefined)
  }
  return lists
}
