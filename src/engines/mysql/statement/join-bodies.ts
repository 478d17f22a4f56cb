/** Puts the definition of a stored program together again, whose body the semicolons have split. None of that body runs now. */
import type { Token } from './tokenize.ts'

type Tokens = readonly Token[]

/** An account has up to five tokens, as in `'ann' @ 'host'` or `CURRENT_USER()`. */
const DEFINITION =
  /^(?:create|alter) (?:or replace )?(?:definer = (?:\S+ ){1,5}?)?(?:aggregate )?(?:procedure|function|trigger|event|package) /

const defines = (tokens: Tokens) => DEFINITION.test(tokens.slice(0, 14).join(' '))
/** MariaDB runs such a block at once. */
const isAnonymousBlock = (tokens: Tokens) => tokens.slice(0, 3).join(' ') === 'begin not atomic'
const endsBlock = ([first]: Tokens) => first === 'end' || first === 'until'

/**
 * No statement of its own begins with END or UNTIL, and no body holds another definition. So a body reaches to the last such part
 * before the next definition. Counting BEGIN and END would not do, because both words can name a column.
 */
export function joinBodies(parts: readonly Tokens[]): readonly Tokens[] {
  const statements: Tokens[] = []
  for (let start = 0, end = 0; start < parts.length; start = end + 1) {
    end = parts.length > 1 && defines(parts[start]!) ? endOfBody(parts, start) : start
    statements.push(end === start ? parts[start]! : parts.slice(start, end + 1).flat())
  }
  return statements
}

function endOfBody(parts: readonly Tokens[], start: number): number {
  let end = start
  for (let at = start + 1; at < parts.length && !defines(parts[at]!) && !isAnonymousBlock(parts[at]!); at++) {
    if (endsBlock(parts[at]!)) end = at
  }
  return end
}
