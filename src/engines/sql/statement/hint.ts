/** The hints `tidemark: primary` and `tidemark: replica` in SQL comments. They say where a statement runs. */

/** More text may follow in the comment, such as a reason. */
const PRIMARY = /^(?:\/\*|--|#)\s*tidemark\s*:\s*primary\b/i
const REPLICA = /^(?:\/\*|--|#)\s*tidemark\s*:\s*replica\s*(?:\*\/)?$/i

/**
 * Returns the server that an SQL text asks for in one of its `comments`. A comment that begins with `tidemark: primary`
 * asks for the primary. A comment asks for a replica only if it is exactly `tidemark: replica`, at the very beginning
 * of the text. With both hints, the function returns `primary`.
 *
 * The rule for replicas is strict for a reason. Many programs write a user's input into a comment, such as a search
 * term or a route. That input must not decide where the program reads.
 */
export function hintIn(text: string, comments: readonly string[]): 'primary' | 'replica' | undefined {
  if (comments.some(comment => PRIMARY.test(comment))) return 'primary'
  const [first = ''] = comments
  return REPLICA.test(first) && text.trimStart().startsWith(first) ? 'replica' : undefined
}
