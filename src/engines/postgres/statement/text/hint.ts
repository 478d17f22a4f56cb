/** Finds the hints `tidemark: primary` and `tidemark: replica` in SQL comments. They say where a statement runs. */
import { hintIn } from '../../../sql/statement/hint.ts'
import { comments } from '../parser/parser.ts'

const MENTION = /tidemark/i

/** See {@link hintIn}. If the parser cannot find the comments, the function returns `primary`. */
export function hintOf(text: string): 'primary' | 'replica' | undefined {
  if (!MENTION.test(text)) return undefined
  const found = comments(text)
  return found === undefined ? 'primary' : hintIn(text, found)
}
