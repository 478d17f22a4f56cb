/**
 * The *shape* of a text is the text without its values and comments. ORMs inline values and tracers add comments, so nearly
 * every text is new, while its shape is not.
 *
 * The analysis looks at no value and counts no arguments, so it gives a text and its shape the same result. The SQL fuzzer
 * checks that (`proof/fuzz/sql/shapes.ts`). Double quotes stay, because they may enclose a name.
 */
import { ESCAPED_QUOTE, endOfComment, endOfQuote, opensComment } from './tokenize.ts'

/** Skips names, variables and operators, up to the next character that may begin a value or a comment. */
const UNCHANGED = /(?:`[^`]*`|"[^"]*"|[^'"`#/\d-]+|(?<=[\w$.@\u0080-\uffff])\d+)*/y
const NUMBER = /\d+(?:\.\d+)?(?![\w$.\u0080-\uffff])/y
const HINT_OR_SQL = /^\/\*M?!|tidemark/i
const COMMA = /^\s*,\s*$/
const EMPTY_COMMENT = '/**/'

interface Part {
  /** -1: it is not closed. */
  readonly end: number
  /** `undefined`: the part stays as it is. */
  readonly placeholder: string | undefined
}

/** A list of values becomes one value. Returns `text` itself if it is not certain where its strings end. */
export function shapeOf(text: string): string {
  if (ESCAPED_QUOTE.test(text)) return text

  let shape = ''
  let copied = 0
  let previous: string | undefined
  for (let at = skipUnchanged(text, 0); at < text.length;) {
    const { end, placeholder } = partAt(text, at)
    if (end < 0) return text

    if (placeholder !== undefined) {
      const between = text.slice(copied, at)
      const continuesList = placeholder === previous && placeholder !== EMPTY_COMMENT && COMMA.test(between)
      if (!continuesList) shape += between + placeholder
      previous = placeholder
      copied = end
    }
    at = skipUnchanged(text, end)
  }
  return shape + text.slice(copied)
}

function skipUnchanged(text: string, from: number): number {
  UNCHANGED.lastIndex = from
  UNCHANGED.test(text)
  return UNCHANGED.lastIndex
}

function partAt(text: string, at: number): Part {
  const char = text[at]
  if (char === '"' || char === '`') return { end: -1, placeholder: undefined }
  if (char === "'") return { end: endOfQuote(text, at, false), placeholder: "''" }

  if (opensComment(text, at)) {
    const end = endOfComment(text, at)
    return { end, placeholder: HINT_OR_SQL.test(text.slice(at, end)) ? undefined : EMPTY_COMMENT }
  }

  NUMBER.lastIndex = at
  const number = NUMBER.exec(text)?.[0]
  if (number === undefined) return { end: at + 1, placeholder: undefined }
  return { end: at + number.length, placeholder: number.includes('.') ? '1.1' : '1' }
}
