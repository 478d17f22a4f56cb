/** Shortens a read to its main table, because an ORM's column list would fill a log line. */

const NAME = /(?:"(?:[^"]|"")*"|`(?:[^`]|``)*`|[\p{L}_][\p{L}\d_$]*)/u.source
const TOKENS = new RegExp(`/\\*.*?(?:\\*/|$)|--[^\\n]*|'[^']*'?|${NAME}(?:\\.${NAME})*|\\S`, 'gsu')
const COMMENT = /^(?:\/\*|--)/
/** A quoted name can contain anything, including a line break. Only ordinary names go into the log. */
const PRINTABLE_NAME = /^["`]?[\p{L}_][\p{L}\d_$."`-]{0,130}$/u

/** Returns `SELECT … FROM table`, for the outermost table of `text`. `undefined` if the text shows none. */
export function abbreviateRead(text: string): string | undefined {
  const tokens = (text.match(TOKENS) ?? []).filter(token => !COMMENT.test(token))
  // One entry per open parenthesis. Without a SELECT, a FROM belongs to a function such as `extract(day FROM at)`.
  const hasSelect = [false]
  let table: string | undefined
  let tableDepth = Number.POSITIVE_INFINITY

  for (const [index, token] of tokens.entries()) {
    const word = token.toUpperCase()
    if (word === '(') hasSelect.push(false)
    else if (word === ')') hasSelect.pop()
    else if (word === 'SELECT') hasSelect.splice(-1, 1, true)

    const isClause = word === 'FROM' && hasSelect.at(-1) && tokens[index - 1]?.toUpperCase() !== 'DISTINCT'
    const next = tokens[index + 1] ?? ''
    if (isClause && hasSelect.length < tableDepth && PRINTABLE_NAME.test(next)) {
      table = next
      tableDepth = hasSelect.length
    }
  }
  return table && `SELECT … FROM ${table}`
}
