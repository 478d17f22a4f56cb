/** Splits an SQL text into statements and tokens, as the lexers of MySQL and MariaDB do. */

/**
 * A token, in lower case. Its first character tells its kind:
 *
 * - a backtick: a name that cannot be a keyword. It was quoted, or follows a dot. Double quotes count as a name.
 * - `'`: a string or a number. The value is left out.
 * - `@`: a variable, such as `@total` or `@@time_zone`.
 * - anything else: a word, `:=`, or one other character.
 */
export type Token = string

export const nameOf = (token: Token) => (token[0] === '`' ? token.slice(1).replace(/(["`])\1/g, '$1') : token)

export interface Tokenized {
  /** The statements up to the first one that the server cannot split into tokens. The server runs no others. */
  readonly statements: readonly (readonly Token[])[]
  readonly comments: readonly string[]
  /** Whether a comment holds SQL that servers run or skip, depending on their kind and version. */
  readonly hasExecutableComment: boolean
}

const NUMBER = /(?:\d+\.\d*|\.\d+)(?:e[+-]?\d+)?|\d+e[+-]?\d+/iy
const WORD = /[\w$\u0080-\uffff]+/y
const VARIABLE = /@@?[\w$.\u0080-\uffff]*/y
/** Whether such a quote ends its string depends on the `sql_mode`. */
export const ESCAPED_QUOTE = /\\['"]/
const EXECUTABLE = /^\/\*M?!/

const toLowerCase = (word: string): string => word.toLowerCase()

/**
 * `escaping`: the quotes within which a backslash escapes the next character. That depends on the `sql_mode`. `spell` gives words
 * and names another case than the lower one.
 */
export function tokenize(text: string, escaping: string, spell = toLowerCase): Tokenized {
  const statements: Token[][] = []
  const comments: string[] = []
  let tokens: Token[] = []
  for (let at = 0, end = 0; at < text.length; at = end) {
    const char = text[at]!
    end = at + 1
    if (char <= ' ') continue
    if (char === ';') {
      if (tokens.length > 0) statements.push(tokens)
      tokens = []
    } else if (char === "'" || char === '"' || char === '`') {
      end = endOfQuote(text, at, escaping.includes(char))
      tokens.push(char === "'" ? "'" : `\`${spell(text.slice(at + 1, end - 1))}`)
    } else if (opensComment(text, at)) {
      end = endOfComment(text, at)
      comments.push(text.slice(at, end))
    } else if (char === '\\' && text[end] !== 'N') end = -1
    else end = readPlain(text, at, tokens, spell)
    if (end < 0) {
      tokens = []
      break
    }
  }

  if (tokens.length > 0) statements.push(tokens)
  return { statements, comments, hasExecutableComment: comments.some(comment => EXECUTABLE.test(comment)) }
}

/** Adds the token that begins at `at`, and returns its end. */
function readPlain(text: string, at: number, tokens: Token[], spell: (word: string) => string): number {
  const char = text[at]!
  // The dot in `t.1a` begins no number.
  const followsName = char === '.' && /[\w$`"]/.test(text[at - 1] ?? '')
  const isQualified = tokens.at(-1) === '.'
  const number = char <= '9' && char >= '.' && !followsName && !isQualified ? match(NUMBER, text, at) : undefined
  const word = number === undefined ? match(char === '@' ? VARIABLE : WORD, text, at) : undefined
  if (number !== undefined) tokens.push("'")
  else if (word !== undefined) tokens.push(isQualified ? `\`${spell(word)}` : spell(word))
  else tokens.push(text.startsWith(':=', at) ? ':=' : char)
  if (number !== undefined) return NUMBER.lastIndex
  return word === undefined ? at + tokens.at(-1)!.length : (char === '@' ? VARIABLE : WORD).lastIndex
}

function match(pattern: RegExp, text: string, at: number): string | undefined {
  pattern.lastIndex = at
  return pattern.exec(text)?.[0]
}

/** Returns -1 if the quote is not closed. */
export function endOfQuote(text: string, start: number, hasEscapes: boolean): number {
  const quote = text[start]
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === '\\' && hasEscapes) at++
    else if (text[at] === quote && text[++at] !== quote) return at
  }
  return -1
}

/** Two dashes begin a comment only before a blank or a control character: `1--1` is 2. */
export function opensComment(text: string, at: number): boolean {
  if (text[at] !== '-') return text[at] === '#' || (text[at] === '/' && text[at + 1] === '*')
  const after = text[at + 2] ?? ' '
  return text[at + 1] === '-' && (after <= ' ' || after === '\x7f')
}

/** Some servers accept a comment that is not closed. */
export function endOfComment(text: string, start: number): number {
  const closer = text[start] === '/' ? '*/' : '\n'
  const at = text.indexOf(closer, start + closer.length)
  return at < 0 ? text.length : at + (closer === '*/' ? 2 : 0)
}
