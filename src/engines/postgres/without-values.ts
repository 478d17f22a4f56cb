/**
 * Takes the values out of an SQL text. Many drivers write values into the text, so nearly every text is new. Without
 * its values it is an old one, and need not be parsed.
 *
 * The result only decides where the text runs; the server gets the original. But a string that ends elsewhere for the
 * server would hide a statement from routing. So this follows PostgreSQL's lexer, with `standard_conforming_strings` on.
 */

const [QUOTE, DOUBLE_QUOTE, DOLLAR, MINUS, SLASH, STAR, DOT, BACKSLASH] = [...`'"$-/*.\\`].map(each => each.charCodeAt(0))

const isDigit = (code: number) => code >= 48 && code <= 57
const isLetter = (code: number) => ((code | 32) >= 97 && (code | 32) <= 122) || code === 95 || code >= 128

const DOLLAR_TAG = /\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$/y
const LINE = /[^\n\r]*/y
/** Two strings with a line break between them are one. */
const CONTINUATION = /[ \t\f\v]*(?:--[^\n\r]*)?[\n\r](?:[ \t\f\v\n\r]|--[^\n\r]*[\n\r])*'/y
/** Behind these words, a string names a setting or a guarantee. Routing needs those. */
const BEFORE_NAME = /(?:(?:set_config|current_setting)"?\s*\(|(?:guarantee|commit_wait)"?\s*(?:=|to))\s*$/i
const NAME = /^'[\w.$-]{1,200}'$/
/** As a date, such a string means the start of the transaction. */
const TIME = /^\W*(?:now|today|tomorrow|yesterday)\b/i
/** The lookbehinds rule out functions such as `app.in(1, 1)`, whose number of arguments matters. */
const IN_LIST = /\b(in(?<!(?:[$\x80-\uffff]|\.[\s/*]*)in)\s*\(\s*(?:1|''))(?:\s*,\s*(?:1|''))+(?=\s*\))/gi
const EQUAL_ROWS = /\b(values(?<!(?:[$\x80-\uffff]|\.[\s/*]*)values)\s*(\([^()"]*\)))(?:\s*,\s*\2)+/gi

/**
 * Returns `text` with `1` for each number and `''` for each string. A list behind IN, and equal rows behind VALUES,
 * become one. Comments become empty, unless they may be hints. No string or comment of the result holds a quote or a
 * semicolon. `undefined`: a string, a name or a comment does not end.
 * `orParameters`: `$1` and the like count as numbers.
 */
export function withoutValues(text: string, orParameters = false): string | undefined {
  let result = ''
  let copied = 0
  let values = 0
  let wordStart = -1
  for (let at = 0; at < text.length; ) {
    const start = at
    const code = text.charCodeAt(at++)
    if (isLetter(code)) {
      wordStart = start
      at = endOfWord(text, at)
      continue
    }
    let standIn: string | undefined
    if (isDigit(code)) {
      while (isDigit(text.charCodeAt(at)) || text.charCodeAt(at) === DOT) at++
      // `0x1F` and `1e5` stay as they are.
      if (!isLetter(text.charCodeAt(at))) standIn = '1'
    } else if (code === QUOTE) {
      at = endOfString(text, at, wordStart === start - 1 && (text.charCodeAt(wordStart) | 32) === 101)
      standIn = stringFor(text, start, at)
    } else if (code === DOUBLE_QUOTE) at = text.indexOf('"', at) + 1
    else if (code === DOLLAR) {
      const tag = text.slice(start, endOf(DOLLAR_TAG, text, start) || start)
      if (tag === '') {
        while (isDigit(text.charCodeAt(at))) at++
        if (orParameters) standIn = '1'
      } else {
        const end = text.indexOf(tag, start + tag.length)
        at = end < 0 ? 0 : end + tag.length
        standIn = ` ${stringFor(text, start + tag.length - 1, end + 1)}`
      }
    } else if (code === MINUS && text.charCodeAt(at) === MINUS) {
      at = endOf(LINE, text, at)
      standIn = commentFor(text.slice(start + 2, at))
    } else if (code === SLASH && text.charCodeAt(at) === STAR) {
      at = endOfComment(text, at + 1)
      standIn = commentFor(text.slice(start + 2, at - 2))
    }
    if (at === 0) return undefined
    if (standIn === undefined) continue
    result += text.slice(copied, start) + standIn
    copied = at
    values++
  }
  result += text.slice(copied)
  return values < 2 ? result : withoutLists(result)
}

/** In a text without values, each double quote begins or ends a name. What looks like a list inside a name must stay. */
function withoutLists(bare: string): string {
  if (bare.search(IN_LIST) < 0 && bare.search(EQUAL_ROWS) < 0) return bare

  const shorten = (part: string) => part.replace(IN_LIST, '$1').replace(EQUAL_ROWS, '$1')
  const parts = bare.split('"').map((part, at) => (at % 2 === 0 && part.includes('(') ? shorten(part) : part))
  return parts.join('"')
}

/** Like all functions here, returns 0 for "nowhere". */
function endOf(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at
  return pattern.test(text) ? pattern.lastIndex : 0
}

function endOfWord(text: string, from: number): number {
  for (let at = from; ; at++) {
    const code = text.charCodeAt(at)
    if (!isLetter(code) && !isDigit(code) && code !== DOLLAR) return at
  }
}

function endOfString(text: string, from: number, hasEscapes: boolean): number {
  for (let at = from; at < text.length; ) {
    const code = text.charCodeAt(at++)
    if (code === BACKSLASH && hasEscapes) at++
    if (code !== QUOTE) continue
    const next = text.charCodeAt(at) === QUOTE ? at + 1 : endOf(CONTINUATION, text, at)
    if (next === 0) return at
    at = next
  }
  return 0
}

function endOfComment(text: string, from: number): number {
  for (let at = from, depth = 1; at < text.length; at++) {
    const change = text.startsWith('/*', at) ? 1 : text.startsWith('*/', at) ? -1 : 0
    if (change === 0) continue
    depth += change
    if (depth === 0) return at + 2
    at++
  }
  return 0
}

function stringFor(text: string, start: number, end: number): string {
  const string = text.slice(start, end)
  if (NAME.test(string) && BEFORE_NAME.test(text.slice(Math.max(0, start - 40), start))) return string
  return TIME.test(string) ? "'now'" : "''"
}

function commentFor(content: string): string {
  const words = content.trim().replace(/\s+/g, ' ')
  return /^tidemark ?:/i.test(words) ? `/* ${words.slice(0, 30).replace(/[^\w :]/g, '?')} */` : '/**/'
}
