/** Takes the values out of a MySQL text, for the lists of statements and the log. It decides no routing. */
import { withoutPlacedNames } from './placed-names.ts'
import { endOfComment, endOfQuote, opensComment } from './tokenize.ts'

/** More than the list shows, even if most of it is values. */
const MAX_CHARACTERS = 8_000
/** A name is taken as a whole, so that its digits stay. */
const NAME_OR_NUMBER = /([a-z_$\u0080-\uffff][\w$\u0080-\uffff]*)|\d[\w.]*/iy
/** A server may read this comment as SQL or as hints. A string or a comment inside it may then hide its first closer. */
const UNCERTAIN_COMMENT = /^\/\*(?:M?!|\+).*?(?:['"`#]|--|\/\*)/s

interface Part {
  readonly shown: string
  /** -1: nothing behind this part may be shown. */
  readonly end: number
}

/**
 * Returns `text` with `?` for each string and number, with one `?` for a list of them, and without comments. The result stops
 * at the first string or comment whose end depends on the server or its `sql_mode`, because a value behind it could be taken
 * for SQL.
 */
export function withoutValues(text: string): string {
  // The names for `??` were given as values, and often come from a request.
  const head = withoutPlacedNames(text).slice(0, MAX_CHARACTERS)
  let masked = ''
  for (let at = 0; at >= 0 && at < head.length;) {
    const { shown, end } = partAt(head, at)
    masked += shown
    at = end
  }
  return masked.replace(/\(\s*\?(?:\s*,\s*\?)+/g, '(?')
}

function partAt(text: string, at: number): Part {
  const char = text.charAt(at)
  if (char === "'" || char === '"') {
    const end = endOfQuote(text, at, true)
    return end === endOfQuote(text, at, false) ? { shown: '?', end } : { shown: '? …', end: -1 }
  }

  if (char === '`') {
    const end = endOfQuote(text, at, false)
    return { shown: end < 0 ? '…' : text.slice(at, end), end }
  }

  if (opensComment(text, at)) {
    const end = endOfComment(text, at)
    return UNCERTAIN_COMMENT.test(text.slice(at, end)) ? { shown: '…', end: -1 } : { shown: ' ', end }
  }

  NAME_OR_NUMBER.lastIndex = at
  const [word, name] = NAME_OR_NUMBER.exec(text) ?? []
  return word === undefined ? { shown: char, end: at + 1 } : { shown: name ?? '?', end: at + word.length }
}
